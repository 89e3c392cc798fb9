package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func nodeInfoCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "info NAME", Short: "Show a node's kernel, CPU, uptime, disks and interfaces", Example: "  debvisor node info node1",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := c.NodeSystem(ctx, args[0])
			if err != nil {
				return err
			}
			t := table{titles: []string{"ITEM", "VALUE"}, keep: []bool{true}, wrap: true, rows: [][]string{{"system", s.OS}, {"kernel", s.Kernel},
				{"cpu", dash(s.CPUModel)}, {"uptime", age(a.wallNow(), s.BootedAt)}, {"load", strings.Trim(fmt.Sprint(s.Load), "[]")}}}
			for _, d := range s.Disks {
				t.rows = append(t.rows, []string{"disk " + d.Name, api.FormatSize(d.SizeBytes) + " " + d.Model})
			}
			for _, n := range s.NICs {
				link := map[bool]string{true: api.LinkUp, false: api.LinkDown}[n.Up]
				t.rows = append(t.rows, []string{"nic " + n.Name, strings.Join(append([]string{link, n.MAC}, n.Addresses...), " ")})
			}
			return a.printTable(s, t)
		}),
	}
}

func nodeLogCommand(a *app) *cobra.Command {
	var q api.JournalQuery
	cmd := &cobra.Command{
		Use: "log NAME", Short: "Show a node's log, or its systemd journal",
		Long: `Shows the latest lines that the node's agent has logged since it started. With
--source, --boot or --before, it reads the host's systemd journal instead.`,
		Example: "  debvisor node log node1 --tail 500\n  debvisor node log node1 --source kernel --boot previous",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if q.Source != "" || q.Boot != "" || q.Before != "" {
				return showJournal(ctx, a, c, args[0], q)
			}
			log, err := c.NodeLog(ctx, args[0], q.Tail)
			if err != nil {
				return err
			} else if a.structured() {
				return a.emit(log)
			}
			for _, line := range log.Lines {
				a.printf("%s\n", clean(line))
			}
			return nil
		}),
	}
	f := cmd.Flags()
	f.StringVar(&q.Before, "before", "", "show the journal before this cursor, which the newer page prints")
	f.StringVar(&q.Boot, "boot", "", "boot to read the journal of: current (default) or previous")
	f.StringVar(&q.Source, "source", "", "journal to read: debvisor (agent and supervisor), libvirt or kernel")
	f.IntVar(&q.Tail, "tail", 100,
		fmt.Sprintf("number of lines, at most %d, or %d of the journal", api.NodeLogLinesMax, api.JournalLinesMax))
	return cmd
}

func showJournal(ctx context.Context, a *app, c *client.Client, node string, q api.JournalQuery) error {
	page, err := c.NodeJournal(ctx, node, q)
	if err != nil {
		return err
	}
	if a.structured() {
		return a.emit(page)
	}
	for _, line := range page.Lines {
		a.printf("%s %s: %s\n", line.Time.Format(time.RFC3339), clean(line.Program), clean(line.Message))
	}
	switch {
	case len(page.Lines) == 0:
		a.notef("the journal has no such lines")
	case page.Older != "": // not wrapped, so that it can be copied
		_, _ = fmt.Fprintf(a.errOut, "for older lines, add: --before '%s'\n", clean(page.Older))
	}
	return nil
}
