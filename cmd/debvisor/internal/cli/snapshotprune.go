package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func pruneSnapshotsCommand(a *app) *cobra.Command {
	var ch change
	var w waiting
	var sure bool
	var age time.Duration
	var rule api.SnapshotPrune
	cmd := &cobra.Command{
		Use: "prune VM", Short: "Delete old snapshots of a VM",
		Long: `Deletes the snapshots of a VM, except the newest --keep and those newer than
--older-than. Scheduled snapshots are deleted only with --why schedule. The
children of a deleted snapshot are kept.`,
		Example: "  debvisor vm snapshot prune web --keep 3 --plan\n  debvisor vm snapshot prune web --older-than 720h --yes",
		Args:    exactly("VM"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if !sure && !ch.plan {
				ok, err := a.consent("delete old snapshots of vm " + clean(args[0]) + "?")
				if err != nil || !ok {
					return err
				}
			}
			rule.OlderThanSeconds = int64(age / time.Second)
			var pruned *api.Pruned
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				pruned, err = c.PruneSnapshots(ctx, a.tenantName(), args[0], rule, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.settlePruned(ctx, c, &w, pruned, args[0])
		}),
	}
	cmd.Flags().IntVar(&rule.KeepLast, "keep", 0, "keep the newest N snapshots")
	cmd.Flags().DurationVar(&age, "older-than", 0, "delete only snapshots older than this, e.g. 720h")
	cmd.Flags().StringSliceVar(&rule.Why, "why", nil, "delete only snapshots of this origin: user, schedule or safety (default: user)")
	cmd.Flags().BoolVarP(&sure, "yes", "y", false, "do not ask for confirmation")
	ch.flags(cmd)
	w.flags(cmd)
	return cmd
}

// settlePruned waits for the tasks that delete, if that was asked for.
func (a *app) settlePruned(ctx context.Context, c *client.Client, w *waiting, pruned *api.Pruned, vm string) error {
	if w.wait {
		ctx, cancel := context.WithTimeout(ctx, w.timeout)
		defer cancel()
		for _, task := range pruned.Tasks {
			if _, err := a.waitTask(ctx, c, task.Name); err != nil {
				return err
			}
		}
	}
	if pruned.Left > 0 {
		return a.result(pruned, "%d snapshots of vm %s deleted; run the command again to delete the remaining %d", len(pruned.Tasks), clean(vm),
			pruned.Left)
	}
	return a.result(pruned, "%d snapshots of vm %s deleted", len(pruned.Tasks), clean(vm))
}
