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

// movesTimeout is how long the moves of many VMs are waited for.
const movesTimeout = 12 * time.Hour

func drainCommand(a *app) *cobra.Command {
	var args api.DrainArgs
	var ch change
	w := waiting{}
	cmd := &cobra.Command{
		Use: "drain NAME", Short: "Migrate all VMs off a node and cordon it",
		Long: `Live-migrates all running VMs off a node, highest priority first, and cordons
the node until "debvisor node undrain". Stopped VMs are moved last, with their
local data. The drain waits for standbys and images to leave, and names the data
that stays, such as detached volumes, the trash and backup stores. If you cancel
the task, VMs that have already moved stay on their new nodes.`,
		Example: "  debvisor node drain node2 --reason 'new memory'\n  debvisor node drain node2 --plan",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, names []string) error {
			var action *api.Action
			send := func(o ...client.Option) (err error) {
				action, err = c.DrainNode(ctx, names[0], args, o...)
				return err
			}
			planned, err := ch.do(a, send)
			if err != nil || planned {
				return err
			}
			return a.followTask(ctx, c, &w, action.Task, "node "+clean(names[0])+" is drained")
		}),
	}
	ch.flags(cmd)
	w.flagsFor(cmd, movesTimeout)
	cmd.Flags().StringVar(&args.Reason, "reason", "", "reason to show while the node is in maintenance")
	cmd.Flags().IntVar(&args.Parallel, "parallel", 0, "number of concurrent migrations (default: the cluster's moves_per_node)")
	return cmd
}

// followTask waits for a task, unless it should not be waited for, and says done.
func (a *app) followTask(ctx context.Context, c *client.Client, w *waiting, task *api.Task, done string) error {
	if !w.wait {
		return a.result(task, "task %s", task.Name)
	}
	ended, err := w.task(ctx, a, c, task)
	if err != nil {
		return err
	}
	if ended.Step == "" {
		return a.result(ended, "%s", done)
	}
	return a.result(ended, "%s: %s", done, clean(ended.Step))
}

func balanceCommand(a *app) *cobra.Command {
	var run, yes bool
	var most, parallel int
	var ch change
	w := waiting{}
	cmd := &cobra.Command{
		Use: "balance", Short: "Rebalance VMs across nodes with live migration",
		Long: `Proposes live migrations that balance the load across nodes, and shows the gain
of each. --run starts them. A VM that has moved in the meantime is skipped.`,
		Example: "  debvisor balance\n  debvisor balance --run --moves 3",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			b, err := c.ProposeBalance(ctx, most)
			if err != nil {
				return err
			}
			var action *api.Action
			send := func(o ...client.Option) (err error) {
				action, err = c.Balance(ctx, api.BalanceArgs{Moves: b.Moves, Parallel: parallel}, o...)
				return err
			}
			if !run || len(b.Moves) == 0 {
				if a.structured() {
					return a.emit(b)
				}
				a.showBalance(b)
				if len(b.Moves) > 0 {
					new(change).warn(a, send) // also with --plan, which shows no plan without --run
				}
				return nil
			}
			if !ch.plan {
				a.notef("%s", strings.TrimSuffix(a.balanceText(b), "\n"))
			}
			ch.warn(a, send)
			if !yes && !ch.plan {
				if ok, err := a.confirm(fmt.Sprintf("run %d migrations?", len(b.Moves)), true); err != nil || !ok {
					return err
				}
			}
			planned, err := ch.do(a, send)
			if err != nil || planned {
				return err
			}
			return a.followTask(ctx, c, &w, action.Task, "rebalancing is complete")
		}),
	}
	ch.flags(cmd)
	w.flagsFor(cmd, movesTimeout)
	cmd.Flags().BoolVar(&run, "run", false, "run the proposed migrations")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().IntVar(&most, "moves", 0, fmt.Sprintf("maximum number of migrations (default %d)", api.BalanceMovesMax))
	cmd.Flags().IntVar(&parallel, "parallel", 0, "number of concurrent migrations per node (default: the cluster's moves_per_node)")
	return cmd
}

func (a *app) showBalance(b *api.Balance) { a.printf("%s", a.balanceText(b)) }

func (a *app) balanceText(b *api.Balance) string {
	text := clean(b.Summary) + "\n"
	if len(b.Moves) == 0 {
		return text
	}
	for _, m := range b.Moves {
		text += clean(fmt.Sprintf("  vm %s (%s): %s -> %s", m.VM, api.FormatSize(m.MemoryBytes), m.From, m.To)) + "\n"
		for _, part := range strings.Split(m.Reason, "; ") {
			text += "      " + clean(part) + "\n"
		}
	}
	return text
}
