package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func failOverNodeCommand(a *app) *cobra.Command {
	var yes bool
	var ch change
	cmd := &cobra.Command{
		Use: "failover NAME", Short: "Fail over the HA VMs of an unmanaged node now",
		Long: `Ends the peer lease of an unmanaged node, whose agent is away while its VMs keep
running. Its VMs with HA are force stopped, and restart on other nodes once the
lease has expired. Its other VMs keep running. Without this command, that
happens after the cluster's unmanaged limit.

If you can, start the node's agent instead, which disturbs no VM. To move the
VMs of a working node, use "debvisor node drain".`,
		Example: "  debvisor node failover node2 --plan\n  debvisor node failover node2",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			var node *api.Node
			failOver := func(o ...client.Option) (err error) {
				node, err = c.FailOverNode(ctx, args[0], o...)
				return err
			}
			if yes || ch.plan {
				ch.warn(a, failOver)
			} else if err := a.confirmFailOver(&ch, args[0], failOver); err != nil {
				return err
			}
			planned, err := ch.do(a, failOver)
			if err != nil || planned {
				return err
			}
			return a.result(node, "node %s is failing over; its HA VMs restart on other nodes once its lease has expired", clean(args[0]))
		}),
	}
	ch.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// confirmFailOver shows what happens to the VMs, and asks. A request that would be refused is reported without a question.
func (a *app) confirmFailOver(ch *change, node string, failOver func(...client.Option) error) error {
	var plan api.Plan
	if err := failOver(client.AsPlan(&plan)); err != nil {
		return err
	}
	ch.previewed = true
	a.reportWarnings(&plan)
	ok, err := a.confirm("force stop the HA VMs of node "+clean(node)+", and restart them on other nodes?", false)
	if err != nil || ok {
		return err
	}
	return errNotConfirmed()
}
