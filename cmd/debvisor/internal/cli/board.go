package cli

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
)

func boards() *noun[api.Board] {
	n := nounOf[api.Board](api.KindBoard, "BMCs")
	n.word, n.aliases = "bmc", []string{api.KindBoard}
	n.columns = slices.Concat([]column[api.Board]{nameColumn(n.head),
		{title: "DRIVER", value: func(_ *app, b *api.Board) string { return b.Driver }},
		{title: "ADDRESS", value: func(_ *app, b *api.Board) string { return b.At().String() }},
		{title: "USER", value: func(_ *app, b *api.Board) string { return b.User }},
		{title: "SECRET", wide: true, value: func(_ *app, b *api.Board) string { return api.WrittenSecret(b.Credential()) }},
		{title: "USED BY", value: func(_ *app, b *api.Board) string {
			if b.Manual {
				return "manual only"
			}
			return "failover"
		}},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, b *api.Board) string { return dash(b.Description) }},
	}, metaColumns(n.head))
	return n
}

func boardCommand(a *app) *cobra.Command {
	n := boards()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Manage BMCs (IPMI, Redfish) for power control and fencing"
	cmd.Long = `Manages the baseboard management controllers (BMCs) of nodes, over IPMI or
Redfish. A BMC powers a host on and off even if its operating system is down, so
the cluster can use it for fencing. BMC support is untested on real hardware.

A BMC has the name of its node; in HCL it is a board block. "debvisor node show"
shows its last status, and "debvisor node power" controls the power.`
	return cmd
}

// boardText is what a board said last.
func boardText(b *api.BoardAnswer) string {
	switch {
	case b.At.IsZero():
		return "-"
	case b.Reason != "":
		return "unreachable: " + b.Reason
	case b.Warning != "":
		return "reachable, power " + b.Power + "; " + b.Warning
	}
	return "reachable, power " + b.Power
}

// powerTimeout is how long a board is waited for.
const powerTimeout = api.BoardDeadline + 10*time.Second

func powerNodeCommand(a *app) *cobra.Command {
	var yes bool
	var ch change
	var w waiting
	cmd := &cobra.Command{
		Use: "power NAME [status|on|off|reset]", Short: "Show or change a node's power state through its BMC",
		Long: `Shows or changes the power state of a node through its BMC (IPMI or Redfish).
Another node sends the request. off and reset cut the power immediately, without
shutting down the VMs, so drain the node first. BMC support is untested on real
hardware.`,
		Example: "  debvisor node power node3\n  debvisor node power node3 off",
		Args:    cobra.RangeArgs(1, 2), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			name, action := args[0], api.BoardStatus
			if len(args) > 1 {
				action = args[1]
			}
			if !slices.Contains([]string{api.BoardStatus, api.BoardOn, api.BoardOff, api.BoardReset}, action) {
				return &usageError{err: api.Invalid("action", "invalid value %q", clean(action)).Allow("status, on, off or reset")}
			}
			if (action == api.BoardOff || action == api.BoardReset) && !yes && !ch.plan {
				question := "cut the power of node " + clean(name) + "? Its VMs will not be shut down first."
				if ok, err := a.consent(question); err != nil || !ok {
					return err
				}
			}
			var answer *api.Action
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				answer, err = c.PowerNode(ctx, name, action, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.followTask(ctx, c, &w, answer.Task, cmp.Or(clean(name), "node"))
		}),
	}
	ch.flags(cmd)
	w.flagsFor(cmd, powerTimeout)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// checkBoards tells of each management board whether it answered when it was asked last.
func (a *app) checkBoards(ctx context.Context) (out []check) {
	ctx, cancel := context.WithTimeout(ctx, clusterRoundsWait)
	defer cancel()
	conn, err := a.clientWith(clusterRoundsWait)
	if err != nil {
		return nil // which the check of the cluster says
	}
	all, err := client.Resource[api.Node](conn, api.KindNode).All(ctx, client.ListOptions{})
	if err != nil {
		return unchecked("BMCs", err)
	}
	for _, n := range all.Items {
		if n.Board.At.IsZero() {
			continue
		}
		c := check{Name: "board of " + n.Name, State: checkOK, Detail: "BMC " + boardText(&n.Board) + "; checked " +
			phrase.Duration(a.now().Sub(n.Board.At)) + " ago"}
		if n.Board.Reason != "" || n.Board.Warning != "" {
			c.State, c.Next = checkWarning, "fix the problem, then check again: debvisor node power "+n.Name
		}
		out = append(out, c)
	}
	return out
}
