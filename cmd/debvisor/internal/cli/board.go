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
	n := nounOf[api.Board](api.KindBoard, "management boards, which switch machines")
	n.columns = slices.Concat([]column[api.Board]{nameColumn(n.head),
		{title: "DRIVER", value: func(_ *app, b *api.Board) string { return b.Driver }},
		{title: "ADDRESS", value: func(_ *app, b *api.Board) string { return b.At().String() }},
		{title: "USER", value: func(_ *app, b *api.Board) string { return b.User }},
		{title: "SECRET", wide: true, value: func(_ *app, b *api.Board) string { return api.WrittenSecret(b.Credential()) }},
		{title: "USED BY", value: func(_ *app, b *api.Board) string {
			if b.Manual {
				return "people only"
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
	cmd.Long = `Works with the management boards of nodes, which switch a machine on and off
whatever became of its system. They are declared in files, as board, by the name
of their node. What one says is shown by: debvisor node show NODE.
It is unproven on hardware.`
	return cmd
}

// boardText is what a board said last.
func boardText(b *api.BoardAnswer) string {
	switch {
	case b.At.IsZero():
		return "-"
	case b.Reason != "":
		return "does not answer: " + b.Reason
	case b.Warning != "":
		return "answers: the machine is " + b.Power + "; " + b.Warning
	}
	return "answers: the machine is " + b.Power
}

// powerTimeout is how long a board is waited for.
const powerTimeout = api.BoardDeadline + 10*time.Second

func powerNodeCommand(a *app) *cobra.Command {
	var yes bool
	var ch change
	var w waiting
	cmd := &cobra.Command{
		Use: "power NAME [status|on|off|reset]", Short: "Have a node's management board look at the machine, or switch it",
		Long: `Has the management board of a node say whether the machine is on, or switch it.
off and reset take the power at once: its guests end without a warning. Drain
the node first. Another node asks the board. It is unproven on hardware.`,
		Example: "  debvisor node power node3\n  debvisor node power node3 off",
		Args:    cobra.RangeArgs(1, 2), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			name, action := args[0], api.BoardStatus
			if len(args) > 1 {
				action = args[1]
			}
			if !slices.Contains([]string{api.BoardStatus, api.BoardOn, api.BoardOff, api.BoardReset}, action) {
				return &usageError{err: api.Invalid("action", "is %q", clean(action)).Allow("status, on, off or reset")}
			}
			if (action == api.BoardOff || action == api.BoardReset) && !yes && !ch.plan {
				if ok, err := a.confirm("take the power from node "+clean(name)+", whose guests end without a warning?", true); err != nil || !ok {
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
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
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
		return nil
	}
	for _, n := range all.Items {
		if n.Board.At.IsZero() {
			continue
		}
		c := check{Name: "board of " + n.Name, State: checkOK, Detail: boardText(&n.Board) + "; asked " +
			phrase.Duration(a.now().Sub(n.Board.At)) + " ago"}
		if n.Board.Reason != "" || n.Board.Warning != "" {
			c.State, c.Next = checkWarning, "mend it, then ask it again: debvisor node power "+n.Name
		}
		out = append(out, c)
	}
	return out
}
