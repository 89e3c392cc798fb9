package main

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// whom says whom a service is for: the errand that its argument is, or nil where it is for
// nodes.
//
// An errand is in the name of a user. Nodes that vote are believed that there is one. Any
// other node sends its errands to one that votes, with what the user showed it; that one asks
// the rules, and goes where the VM runs.
type whom func(argument json.RawMessage) (*httpd.Errand, error)

// betweenNodes is for every member: it is about the nodes themselves, or the argument and the
// replicated state say whether it may be asked for.
func betweenNodes(json.RawMessage) (*httpd.Errand, error) { return nil, nil } //nolint:nilnil // see whom

// usersOf is for whoever may have what a route of the API gives of the VM.
func usersOf(path string) whom {
	return func(argument json.RawMessage) (*httpd.Errand, error) {
		var in struct {
			VM string `json:"vm"`
		}
		if json.Unmarshal(argument, &in.VM) != nil && json.Unmarshal(argument, &in) != nil || in.VM == "" {
			return nil, api.Invalid("argument", "names no VM")
		}
		return &httpd.Errand{Path: path, VM: in.VM}, nil
	}
}

// usersOfConsole is usersOf for either kind of console.
func usersOfConsole(argument json.RawMessage) (*httpd.Errand, error) {
	var in consoleRequest
	if err := json.Unmarshal(argument, &in); err != nil {
		return nil, api.Invalid("argument", "is no console request")
	}
	if in.Kind == api.ConsoleVNC {
		return usersOf("/v1/vms/{name}/vnc")(argument)
	}
	return usersOf("/v1/vms/{name}/console")(argument)
}

// admission is httpd.Server.Admit.
type admission func(ctx context.Context, node string, c *httpd.Caller, e httpd.Errand) (while func(serve func(context.Context)), err error)

// admit is an admission. Tunnels are there before the API is.
func (n *node) admit(ctx context.Context, node string, c *httpd.Caller, e httpd.Errand) (func(func(context.Context)), error) {
	return n.api.Admit(ctx, node, c, e)
}

// votes reports whether the node of that name does.
func (n *node) votes(name string) bool {
	row := fsm.Nodes.Get(n.server.State().Read(), name)
	return row != nil && n.server.Member(row.ID).Voter
}

// openErrand opens what a node without a vote wants for a user, for as long as they may have it.
func (t *tunnels) openErrand(ctx context.Context, from cluster.Peer, in tunnelRequest, e httpd.Errand) (func(context.Context, net.Conn), error) {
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
		return nil, api.Errorf(api.CodeConflict, "has no host").On(api.KindInstance, e.VM).Do("try again")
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
func (t *tunnels) passOn(ctx context.Context, node string, in tunnelRequest) (func(context.Context, net.Conn), error) {
	there, err := t.dial(ctx, node, in.Service, in.Argument)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = there.Close() }) // also where the third one has gone
	return func(_ context.Context, conn net.Conn) { copyBoth(conn, there) }, nil
}

// voters are the nodes that may open an errand of this one, in the order in which they are
// tried: where the VM runs, if that one votes, and then those that live, witnesses last.
func (t *tunnels) voters(owner string) []string {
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
