package fsmtest

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) correctWatchdog() fsm.Entry {
	in := fsm.WatchdogCorrection{Reset: 6 * time.Second, Expiry: pick[time.Duration](g, 9, 12, 30) * time.Second}
	in.Problem = pick(g, "", "", "it only warns")
	in.Node, in.Epoch = g.liveNode()
	return fsm.CorrectWatchdog.Entry(in)
}

func (g *Generator) retimeNode() fsm.Entry {
	in := fsm.NodeRetime{Failover: api.FailoverTimes{Renew: time.Second, Lease: 8 * time.Second, Watchdog: 3 * time.Second}}
	in.Failover.Expiry = pick[time.Duration](g, 9, 12, 30) * time.Second
	in.Node, in.Epoch = g.liveNode()
	in.Seq = g.leaseSeq(in.Node) + pick[uint64](g, 0, 1, 1)
	return fsm.RetimeNode.Entry(in)
}

func (g *Generator) setUpHA() fsm.Entry {
	in := fsm.HASetup{Task: pick(g, "setup-1", "setup-2"), Args: api.UpdateArgs{Scope: api.UpdateScopeHA, Reboot: api.RebootNever}}
	if g.chance(2) {
		in.Args.Nodes = []string{g.node()}
	}
	return fsm.SetUpHA.Entry(in)
}

func (g *Generator) checkSnapshot() fsm.Entry {
	in := fsm.SnapshotCheck{Disk: pick(g, "", "root")}
	in.Node, in.Epoch = g.liveNode()
	if s := row(g, list(fsm.Snapshots, g.view)); s != nil {
		in.Snapshot = api.Key(s.Tenant, s.Name)
		in.Revision = s.Modified
	}
	return fsm.CheckSnapshot.Entry(in)
}
