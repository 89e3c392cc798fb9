package fsmtest

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) poolMount() api.PoolMount {
	if g.view.ClusterVersion() < fsm.Version6 || g.chance(4) {
		return api.PoolMount{}
	}
	return api.PoolMount{FileSystem: "nfs4", LockTimeout: 90 * time.Second, NFSClient: "Linux NFSv4.2 " + g.name("host", 40),
		Heartbeat: g.chance(2)}
}

// nextOfRevocation is the next step for a node that is confirmed off, before it registers again or is removed; nil: there is none.
func nextOfRevocation(view *fsm.View) func(*Generator) fsm.Entry {
	for n := range fsm.Nodes.All(view) {
		for _, r := range n.Revocations {
			if r.EndedAt.IsZero() {
				return (*Generator).endRevocation
			}
		}
		if n.ConfirmedOff && n.PoolMount(fsm.DefaultPool).NFSClient != "" && len(n.Revocations) == 0 {
			return (*Generator).beginRevocation
		}
	}
	return nil
}

func (g *Generator) beginRevocation() fsm.Entry {
	in := fsm.NodeRevocation{Node: g.node(), Pool: fsm.DefaultPool, Silent: g.chance(2)}
	in.By, in.ByEpoch = g.liveNode()
	for n := range fsm.Nodes.All(g.view) {
		if n.ConfirmedOff && n.PoolMount(in.Pool).NFSClient != "" {
			in.Node = n.Name
			in.Epoch = g.revision(n.Epoch)
		}
	}
	return fsm.BeginRevocation.Entry(in)
}

func (g *Generator) endRevocation() fsm.Entry {
	in := fsm.NodeRevocation{Node: g.node()}
	for n := range fsm.Nodes.All(g.view) {
		for _, r := range n.Revocations {
			in = fsm.NodeRevocation{Node: n.Name, Epoch: r.Epoch, Pool: r.Pool, By: r.By, Error: g.text()}
		}
	}
	return fsm.EndRevocation.Entry(in)
}
