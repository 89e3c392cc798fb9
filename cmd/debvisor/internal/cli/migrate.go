package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func migrateCommand(a *app) *cobra.Command {
	var args api.MigrateArgs
	var downtime time.Duration
	var bandwidth string
	var ch change
	var w waiting
	cmd := &cobra.Command{
		Use: "migrate NAME", Short: "Migrate a VM to another node (live migration)",
		Long: `Migrates a VM to another node. A running VM keeps running while its memory is
copied, and pauses briefly for the switchover. Stopped VMs can be migrated too.
Problems that would block the migration are reported before it starts. Snapshots
move with their disks. Ctrl-C only stops waiting; to cancel the migration, use
"debvisor task cancel".`,
		Example: "  debvisor vm migrate web\n  debvisor vm migrate web --to node2 --plan\n  debvisor vm migrate db --to node3 --copy-storage --bandwidth-limit 100MiB",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, names []string) error {
			if bandwidth != "" {
				bytes, err := api.ParseSize(bandwidth)
				if err != nil {
					return &usageError{err: fmt.Errorf("--bandwidth-limit: %w", err)}
				}
				args.BandwidthBytesMax = bytes
			}
			if downtime < 0 || downtime > 0 && downtime < time.Millisecond {
				return &usageError{err: fmt.Errorf("--downtime-limit is %v; it must be at least 1ms", downtime)}
			}
			args.DowntimeLimitMS = downtime.Milliseconds()
			return a.migrate(ctx, c, &ch, &w, names[0], args)
		}),
	}
	ch.flags(cmd)
	w.flagsFor(cmd, api.MigrationDeadline)
	f := cmd.Flags()
	f.StringVar(&args.Node, "to", "", "target node (default: chosen automatically)")
	f.DurationVar(&downtime, "downtime-limit", 0,
		fmt.Sprintf("maximum downtime to aim for (default: the cluster setting, or %dms)", api.DowntimeLimitMSDefault))
	f.StringVar(&bandwidth, "bandwidth-limit", "", "maximum transfer rate per second, e.g. 100MiB (default: no limit)")
	f.BoolVar(&args.AutoConverge, "auto-converge", false, "throttle the guest if it changes memory faster than it can be copied")
	f.BoolVar(&args.CopyStorage, "copy-storage", false, "also copy disks that are on local storage")
	_ = cmd.RegisterFlagCompletionFunc("to", a.completeNames(nodes()))
	return cmd
}

func (a *app) migrate(ctx context.Context, c *client.Client, ch *change, w *waiting, name string, args api.MigrateArgs) error {
	var action *api.Action
	send := func(o ...client.Option) (err error) {
		action, err = c.MigrateVM(ctx, a.tenantName(), name, args, o...)
		return err
	}
	planned, err := ch.do(a, send)
	if err != nil || planned {
		return err
	}
	if !w.wait {
		return a.result(action, "vm %s: task %s", clean(name), action.Task.Name)
	}
	if _, err := w.task(ctx, a, c, action.Task); err != nil {
		return err
	}
	row, err := getVM(ctx, c, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return err
	}
	return a.result(row, "vm %s is %s%s", clean(name), row.state(), onNode(row))
}
