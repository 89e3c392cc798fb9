package tunnel

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// Errand is what a node wants of a VM that runs on another one, in the name of a user. It converts to httpd.Errand.
type Errand struct {
	Path string // of the route that gives users the same: a GET, as it was registered
	VM   string // ID
}

// Caller is the user behind an errand, with their credentials. It is sent to voters only, and converts to httpd.Caller.
type Caller struct {
	Key     string     `json:"key,omitzero"`     // name of the API key
	Session string     `json:"session,omitzero"` // of the user, instead
	Secret  fsm.Shown  `json:"secret,omitzero"`  // of either
	Ticket  string     `json:"ticket,omitzero"`  // instead of the secret
	From    netip.Addr `json:"from,omitzero"`    // where they are, as that node says
	Request string     `json:"request,omitzero"` // ID of what they asked it for
}

// Whom says whom a service is for: the errand that its argument is, or nil where it is for
// nodes.
//
// An errand is in the name of a user. Nodes that vote are believed that there is one. Any
// other node sends its errands to one that votes, with what the user showed it; that one asks
// the rules, and goes where the VM runs.
type Whom func(argument json.RawMessage) (*Errand, error)

// BetweenNodes is for every member: it is about the nodes themselves, or the argument and the
// replicated state say whether it may be asked for.
func BetweenNodes(json.RawMessage) (*Errand, error) { return nil, nil } //nolint:nilnil // see whom

// UsersOf is for whoever may have what a route of the API gives of the VM.
func UsersOf(path string) Whom {
	return func(argument json.RawMessage) (*Errand, error) {
		var in struct {
			VM string `json:"vm"`
		}
		if json.Unmarshal(argument, &in.VM) != nil && json.Unmarshal(argument, &in) != nil || in.VM == "" {
			return nil, api.Invalid("argument", "must specify a VM")
		}
		return &Errand{Path: path, VM: in.VM}, nil
	}
}

// Admission is httpd.Server.Admit.
type Admission func(ctx context.Context, node string, c *Caller, e Errand) (while func(serve func(context.Context)), err error)

// openErrand opens what a node without a vote wants for a user, for as long as they may have it.
func (t *Tunnels) openErrand(ctx context.Context, from cluster.Peer, in Request, e Errand) (func(context.Context, net.Conn), error) {
	self := t.server.Self()
	if !t.server.Member(self.ID).Voter {
		in.For = nil // it should not have come here, and nobody would believe this node
	}
	while, err := t.admit(ctx, cmp.Or(from.Name, from.ID), in.For, e)
	if err != nil {
		return nil, err
	}
	i := fsm.Instances.Get(t.server.State().Read(), e.VM)
	if i == nil || i.Owner == "" {
		return nil, api.Errorf(api.CodeConflict, "is not assigned to a node").On(api.KindInstance, e.VM).Do("retry")
	}
	var serve func(context.Context, net.Conn)
	if i.Owner == self.Name {
		serve, err = t.services[in.Service].serve(ctx, self.ID, in.Argument)
	} else {
		serve, err = t.passOn(ctx, i.Owner, in)
	}
	if err != nil {
		return nil, err
	}
	return func(_ context.Context, conn net.Conn) {
		while(func(ctx context.Context) {
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			defer stop()
			serve(ctx, conn)
		})
	}, nil
}

// passOn opens a service on another node, for a third one.
func (t *Tunnels) passOn(ctx context.Context, node string, in Request) (func(context.Context, net.Conn), error) {
	there, err := t.Dial(ctx, node, in.Service, in.Argument)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = there.Close() }) // also where the third one has gone
	return func(_ context.Context, conn net.Conn) { CopyBoth(conn, there) }, nil
}

// voters are the nodes that may open an errand of this one, in the order in which they are
// tried: where the VM runs, if that one votes, and then those that live, witnesses last.
func (t *Tunnels) voters(owner string) []string {
	view, rank, out := t.server.State().Read(), map[string]int{}, []string{}
	for _, m := range t.server.Configuration() {
		if !m.Voter {
			continue
		}
		out = append(out, m.ID)
		switch row := fsm.Nodes.Get(view, m.Name); {
		case m.ID == owner:
		case row == nil || row.Lease != api.NodeLive:
			rank[m.ID] = 3
		case row.Witness:
			rank[m.ID] = 2
		default:
			rank[m.ID] = 1
		}
	}
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	slices.SortStableFunc(out, func(a, b string) int { return cmp.Compare(rank[a], rank[b]) })
	return out
}
