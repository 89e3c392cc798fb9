package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func nodeDisksCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "disks NAME", Short: "List a node's disks with their serial numbers and uses",
		Example: "  debvisor node disks node1", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			list, err := c.NodeDisks(ctx, args[0])
			if err != nil {
				return err
			}
			t := table{titles: []string{"DISK", "SERIAL", "MODEL", "SIZE", "USE", "DETAIL"}, keep: []bool{true, true, false, true, true}, wrap: true}
			for _, d := range list.Disks {
				detail := d.Reason
				if len(d.Pools) > 0 {
					detail = "pools: " + strings.Join(d.Pools, ", ")
				}
				t.rows = append(t.rows, []string{d.Name, dash(d.Serial), dash(d.Model), api.FormatSize(d.SizeBytes), d.Use, dash(detail)})
			}
			return a.printTable(list, t)
		}),
	}
}

func wipeDiskCommand(a *app) *cobra.Command {
	var f taskFlags
	var yes bool
	cmd := &cobra.Command{
		Use: "wipe-disk NAME SERIAL", Short: "Wipe an unused disk of a node, so that it is blank",
		Long: "Erases the partition table and the signatures of a disk. Its data is lost, but\n" +
			"is not securely erased. A disk that is mounted or belongs to a pool is refused.\nThe node needs host_commands.",
		Example: "  debvisor node wipe-disk node1 S4EWNX0N123456 --plan", Args: exactly("NAME", "SERIAL"),
		ValidArgsFunction: a.completeArgs(nodes()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		start := func(o ...client.Option) (*api.Action, error) { return c.WipeDisk(ctx, args[0], args[1], o...) }
		if !yes && !f.plan {
			var plan api.Plan
			if _, err := start(client.AsPlan(&plan)); err != nil {
				return err
			}
			f.previewed = true
			a.reportWarnings(&plan)
			if err := confirmSerial(a, cmd, args[1]); err != nil {
				return err
			}
		}
		return f.run(ctx, a, c, "disk "+clean(args[1])+" is blank", start)
	})
	f.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func confirmSerial(a *app, cmd *cobra.Command, serial string) error {
	if !a.asking {
		return usage(cmd, "confirmation requires a terminal; use --yes")
	}
	_, _ = fmt.Fprint(a.errOut, "to continue, type the serial number again: ")
	typed, err := a.answer(func() (string, error) { return readLine(a.in) })
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.TrimSpace(typed) != serial {
		return errors.New("the serial number does not match; nothing was changed")
	}
	return nil
}

func setUpPoolCommand(a *app) *cobra.Command {
	var f taskFlags
	var node string
	var setup api.PoolSetup
	cmd := &cobra.Command{
		Use: "setup NAME", Short: "Set up a pool on blank disks of a node",
		Long: "Turns one blank disk, or a mirror of two, into the storage of a pool. The pool\n" +
			"is created if it does not exist. Repeat the command for each node of the pool.\n" +
			"The node needs host_commands. To find the disks, run: debvisor node disks NODE",
		Example: "  debvisor pool setup vms --node node1 --disk S4EW01 --disk S4EW02 --plan", Args: exactly("NAME"),
		ValidArgsFunction: a.completeArgs(pools()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if node == "" || len(setup.Serials) == 0 {
			return usage(cmd, "--node and --disk are required")
		}
		setup.Pool = args[0]
		done := "pool " + clean(args[0]) + " is set up on node " + clean(node)
		return f.run(ctx, a, c, done, func(o ...client.Option) (*api.Action, error) { return c.SetUpPool(ctx, node, setup, o...) })
	})
	f.flags(cmd)
	cmd.Flags().StringVar(&node, "node", "", "node that has the disks")
	cmd.Flags().StringArrayVar(&setup.Serials, "disk", nil, "serial number of a blank disk; give two for a mirror")
	cmd.Flags().StringVar(&setup.Driver, "driver", "", "storage driver of a new pool: lvm-thin (default) or zfs")
	_ = cmd.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
	return cmd
}
