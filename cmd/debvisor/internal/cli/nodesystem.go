package cli

import (
	"context"
	"fmt"
	"strings"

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
	var tail int
	cmd := &cobra.Command{
		Use: "log NAME", Short: "Show the latest lines of a node's log", Example: "  debvisor node log node1 --tail 500",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			log, err := c.NodeLog(ctx, args[0], tail)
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
	cmd.Flags().IntVar(&tail, "tail", 100, fmt.Sprintf("number of lines, at most %d; journalctl on the node has more", api.NodeLogLinesMax))
	return cmd
}
