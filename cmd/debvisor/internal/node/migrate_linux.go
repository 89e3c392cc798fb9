package node

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// openMigration opens a stream of a migration to the agent of another node.
func (n *node) openMigration(ctx context.Context, to string, s agent.MigrationStream) (net.Conn, error) {
	return n.tunnels.Dial(ctx, to, tunnelMigrate, s)
}

// serveMigration is the tunnel service that takes the streams of migrations to
// this node. The agent refuses those that the replicated state knows nothing of.
func (n *node) serveMigration(ctx context.Context, peerID string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var s agent.MigrationStream
	if err := json.Unmarshal(argument, &s); err != nil {
		return nil, api.Invalid("argument", "cannot be parsed: %v", err)
	}
	return n.agent.Arrive(ctx, peerID, s)
}

const (
	moveEndsWait  = 10 * time.Second // for what both ends of a move say
	moveToWait    = 3 * time.Second  // for one of several nodes that may take the guest
	moveEndsBytes = 1 << 20          // of the answer of one
)

// moveEnds asks the machines of both ends for what they have against the move of a running
// guest, beside what the tables tell: see control.MoveEnds.
func (n *node) moveEnds(ctx context.Context, vm *api.VM, to []string) (string, []*api.Error) {
	view := n.server.State().Read()
	i := fsm.Instances.Get(view, vm.ID)
	if i == nil || i.State != api.InstanceRunning || i.Migration != nil || i.Adopting || i.AsAdopted || !liveNode(view, i.Owner) {
		return "", nil // which the tables have against it
	}
	ctx, cancel := context.WithTimeout(ctx, moveEndsWait)
	defer cancel()
	from, err := n.moveFrom(ctx, i.Owner, vm.ID)
	reasons := append(from.Reasons, unanswered(i.Owner, err)...)
	to = slices.DeleteFunc(slices.Clone(to), func(name string) bool { return name == i.Owner || !liveNode(view, name) })
	node, there := firstToTake(ctx, to, func(ctx context.Context, name string) ([]*api.Error, error) {
		return n.moveTo(ctx, name, agent.MoveTo{Machine: from.Machine})
	})
	return node, append(reasons, there...)
}

// firstToTake asks nodes in turn until one has nothing against a guest. If there is none, the
// first that could not answer is taken, and otherwise none, with what all have against it.
func firstToTake(ctx context.Context, to []string, ask func(ctx context.Context, node string) ([]*api.Error, error)) (node string, reasons []*api.Error) {
	var silent []*api.Error
	for _, name := range to {
		within, cancel := ctx, context.CancelFunc(func() {})
		if len(to) > 1 {
			within, cancel = context.WithTimeout(ctx, moveToWait)
		}
		against, err := ask(within, name)
		cancel()
		against = append(against, unanswered(name, err)...)
		if len(against) == 0 {
			return name, nil
		}
		if silent == nil && !slices.ContainsFunc(against, func(e *api.Error) bool { return e.Code != api.CodeUnavailable }) {
			node, silent = name, against
		}
		reasons = append(reasons, against...)
	}
	if silent != nil {
		return node, silent
	}
	return "", reasons
}

func liveNode(view *fsm.View, name string) bool {
	row := fsm.Nodes.Get(view, name)
	return row != nil && row.Lease == api.NodeLive
}

// unanswered is an end that could not say anything as a reason. One of an older version is none,
// nor one that has not heard yet that the VM is its own: it looks before anything moves.
func unanswered(node string, err error) []*api.Error {
	if code := api.CodeOf(err); err == nil || code == api.CodeInvalid || code == api.CodeNotFound {
		return nil
	}
	return []*api.Error{api.Errorf(api.CodeUnavailable, "cannot check whether the VM can be migrated: %s", api.AsError(err).Message).
		On(api.KindNode, node).Do("retry")}
}

func (n *node) moveFrom(ctx context.Context, node, vmID string) (out agent.MoveFrom, err error) {
	if node == n.server.Self().Name {
		return n.agent.MoveFrom(ctx, vmID)
	}
	err = n.tunnels.Ask(ctx, node, tunnelMoveFrom, vmID, moveEndsBytes, &out)
	return out, err
}

// serveMoveFrom is the tunnel service that tells what keeps a guest of this machine here.
func (n *node) serveMoveFrom(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var id string
	if err := json.Unmarshal(argument, &id); err != nil {
		return nil, api.Invalid("argument", "is not a valid VM ID")
	}
	out, err := n.agent.MoveFrom(ctx, id)
	if err != nil {
		return nil, err
	}
	return n.reply(out), nil
}

func (n *node) moveTo(ctx context.Context, node string, in agent.MoveTo) (out []*api.Error, err error) {
	if node == n.server.Self().Name {
		return n.agent.MoveTo(ctx, in)
	}
	err = n.tunnels.Ask(ctx, node, tunnelMoveTo, in, moveEndsBytes, &out)
	return out, err
}

// serveMoveTo is the tunnel service that tells what this machine has against a guest.
func (n *node) serveMoveTo(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var in agent.MoveTo
	if err := json.Unmarshal(argument, &in); err != nil {
		return nil, api.Invalid("argument", "cannot be parsed: %v", err)
	}
	out, err := n.agent.MoveTo(ctx, in)
	if err != nil {
		return nil, err
	}
	return n.reply(out), nil
}
