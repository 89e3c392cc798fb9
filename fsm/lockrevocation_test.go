package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newOnNFS has three nodes with a pool that has revoke_locks. edit changes the mount of node1.
func newOnNFS(t *testing.T, edit func(*api.PoolMount)) *guarded {
	g := newGuarded(t, api.HALease, api.HostClassB, api.HostClassB, api.HostClassB)
	for n := 1; n <= 3; n++ {
		name := fmt.Sprint("node", n)
		g.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(n), PrevEpoch: 1, Address: "a:1", ClusterVersion: fsm.VersionMax}))
		g.epochs[name]++
	}
	g.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	g.setRevokeLocks(true)
	for name, epoch := range g.epochs {
		mount := api.PoolMount{FileSystem: "nfs4", NFSClient: name, Heartbeat: true}
		if name == "node1" && edit != nil {
			edit(&mount)
		}
		g.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: name, Epoch: epoch, Pools: []api.PoolStatus{{Pool: fsm.DefaultPool, Mount: mount}}}))
	}
	return g
}

func (g *guarded) setRevokeLocks(on bool) {
	pool := *fsm.Pools.Get(g.f.Read(), fsm.DefaultPool)
	pool.RevokeLocks = on
	if out := put(g.cluster, fsm.Pools.Put, pool); out.Err != nil {
		g.tb.Fatal(out.Err)
	}
}

func revocationBy(node string) fsm.NodeRevocation {
	return fsm.NodeRevocation{Node: "node1", Epoch: 2, Pool: fsm.DefaultPool, By: node, ByEpoch: 2, Silent: true}
}

func TestApplyDecidesWhoseLocksMayBeRevoked(t *testing.T) {
	t.Parallel()
	expire := fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: 2})
	off := fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node1", Epoch: 2})
	release := fsm.ReleaseNode.Entry(fsm.NodeRelease{Node: "node1", Epoch: 2})
	back := fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), PrevEpoch: 2, Address: "a:1", ClusterVersion: fsm.VersionMax})
	expireAgain := fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: 3})
	survivorLost := fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node2", Epoch: 2})
	for name, c := range map[string]struct {
		events          []fsm.Entry
		mount           func(*api.PoolMount)
		beating, optOut bool
		epoch           uint64
		accepted        bool
	}{
		"expired and silent":              {events: []fsm.Entry{expire}, accepted: true},
		"confirmed off":                   {events: []fsm.Entry{off}, beating: true, optOut: true, accepted: true},
		"live":                            {},
		"still beating":                   {events: []fsm.Entry{expire}, beating: true},
		"without the option":              {events: []fsm.Entry{expire}, optOut: true},
		"only its agent has stopped":      {events: []fsm.Entry{release}, beating: true},
		"back":                            {events: []fsm.Entry{off, back}},
		"lost again before it reported":   {events: []fsm.Entry{off, back, expireAgain}, epoch: 3},
		"the survivor is fenced":          {events: []fsm.Entry{expire, survivorLost}},
		"without a heartbeat":             {events: []fsm.Entry{expire}, mount: func(m *api.PoolMount) { m.Heartbeat = false }},
		"an old supervisor":               {events: []fsm.Entry{off}, mount: func(m *api.PoolMount) { m.RevokeObstacle = "old" }},
		"a shared identifier":             {events: []fsm.Entry{off}, mount: func(m *api.PoolMount) { m.NFSClient = "node3" }},
		"an identifier with a line break": {events: []fsm.Entry{off}, mount: func(m *api.PoolMount) { m.NFSClient = "a\nb" }},
	} {
		g := newOnNFS(t, c.mount)
		g.setRevokeLocks(!c.optOut)
		for _, e := range c.events {
			g.do(e)
		}
		in := revocationBy("node2")
		in.Silent = !c.beating
		in.Epoch = max(in.Epoch, c.epoch)
		if err := g.propose(fsm.BeginRevocation.Entry(in)).Err; (err == nil) != c.accepted {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAHostRegistersOnlyAfterEveryRevocationHasEnded(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(g *guarded){
		"reported":  func(g *guarded) { g.do(fsm.EndRevocation.Entry(revocationBy("node3"))) },
		"timed out": func(g *guarded) { g.now = g.now.Add(time.Minute) },
	} {
		g := newOnNFS(t, nil)
		g.do(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: 2}))
		g.do(fsm.BeginRevocation.Entry(revocationBy("node2")))
		g.do(fsm.BeginRevocation.Entry(revocationBy("node3")))
		g.do(fsm.EndRevocation.Entry(revocationBy("node2")))
		back := fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), PrevEpoch: 2, Address: "a:1", ClusterVersion: fsm.VersionMax})
		if err := g.propose(back).Err; err == nil || err.Code != api.CodeLimit {
			t.Errorf("%s: during an attempt, got %v", name, err)
		}
		end(g)
		g.do(back)
	}
}

func TestAnUnconfirmedRestoreRevokesNoLocks(t *testing.T) {
	t.Parallel()
	g := newOnNFS(t, nil)
	g.restoreAsNode1()
	g.addMember(12, "node2")
	mount := api.PoolMount{FileSystem: "nfs4", NFSClient: "node2"}
	g.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node2", Epoch: 1, Pools: []api.PoolStatus{{Pool: fsm.DefaultPool, Mount: mount}}}))
	g.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: 1}))
	begin := fsm.BeginRevocation.Entry(fsm.NodeRevocation{Node: "node2", Epoch: 1, Pool: fsm.DefaultPool, By: "node1", ByEpoch: 1})
	if fsm.PendingRestore(g.f.Read()) == nil || g.propose(begin).Err == nil {
		t.Error("the restore is confirmed, or the attempt was permitted")
	}
}
