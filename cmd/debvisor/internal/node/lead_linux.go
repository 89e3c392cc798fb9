package node

import (
	"context"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const caughtUpMax = 64 // entries that a member may be behind

// membership lets the leader's loop read and change Raft's configuration.
type membership struct{ server *cluster.Server }

// Configuration implements control.Membership.
func (m membership) Configuration() ([]control.Server, error) {
	var out []control.Server
	for _, s := range m.server.Configuration() {
		out = append(out, control.Server{ID: s.ID, Voter: s.Voter, Moved: s.Moved})
	}
	if len(out) == 0 {
		return nil, api.Errorf(api.CodeUnavailable, "the configuration cannot be read now")
	}
	return out, nil
}

func (m membership) peer(id, address string) cluster.Peer {
	p := cluster.Peer{ID: id, Address: address}
	for n := range fsm.Nodes.By(m.server.State().Read(), "id_of", id) {
		p.Name = n.Name
	}
	return p
}

// AddVoter implements control.Membership.
func (m membership) AddVoter(ctx context.Context, id, address string) error {
	return m.server.AddVoter(ctx, m.peer(id, address))
}

// AddNonvoter implements control.Membership.
func (m membership) AddNonvoter(ctx context.Context, id, address string) error {
	return m.server.AddNonvoter(ctx, m.peer(id, address))
}

// Demote implements control.Membership.
func (m membership) Demote(ctx context.Context, id string) error {
	return m.server.DemoteVoter(ctx, id)
}

// Remove implements control.Membership.
func (m membership) Remove(ctx context.Context, id string) error {
	return m.server.RemoveServer(ctx, id)
}

// Healthy implements control.Membership.
func (m membership) Healthy(id string) (caughtUp bool, lastContact time.Duration) {
	for _, h := range m.server.Health() {
		if h.ID == id && !h.LastContact.IsZero() {
			return h.Behind <= caughtUpMax && h.Reason == "" && !h.Locked, time.Since(h.LastContact)
		}
	}
	return false, time.Hour // never heard of
}

// lead runs the leader's loops whenever this node leads, until ctx ends.
func (n *node) lead(ctx context.Context) error {
	return n.server.Lead(ctx, func(ctx context.Context) error {
		return n.control.Run(ctx, n.server.Stats().Term)
	})
}

// newControl makes the leader's loops.
func (n *node) newControl(doers map[string]control.Doer) error {
	n.stamps = control.NewStamps(n.server.State(), nil)
	config := control.Config{
		Cluster: n.server, Self: n.server.Self().Name, ID: n.server.Self().ID, Placer: placer{}, Membership: membership{n.server},
		Secrets: n.server, Stamps: n.stamps, Logger: n.logger, Doers: doers,
	}
	n.services.ConfigureLeader(&config)
	var err error
	n.control, err = control.New(config)
	if err != nil {
		return fmt.Errorf("prepare the leader's loops: %w", err)
	}
	return nil
}
