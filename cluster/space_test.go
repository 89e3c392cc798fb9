package cluster_test

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

// tightDisk is a simulated disk on which each write of the journal takes 3 MiB.
type tightDisk struct{ free, reserved atomic.Int64 }

func (d *tightDisk) Usage() (diskreserve.Usage, error) {
	return diskreserve.Usage{TotalBytes: api.TiB, FreeBytes: d.free.Load(), ReservedBytes: d.reserved.Load()}, nil
}

func (d *tightDisk) Resize(bytes int64) error {
	d.free.Add(d.reserved.Swap(bytes) - bytes)
	return nil
}

func (d *tightDisk) attach(_ string, cfg *cluster.Config) {
	d.free.Store(api.TiB)
	cfg.ReserveBytes = 256 * api.MiB
	cfg.ReserveOn(d)
	cfg.FailJournal = func() error {
		if d.free.Load() < 3*api.MiB {
			return syscall.ENOSPC
		}
		d.free.Add(-3 * api.MiB)
		return nil
	}
}

func (d *tightDisk) leave(t *testing.T, n *node, free int64) {
	t.Helper()
	d.free.Store(free)
	if err := n.CheckSpace(); err != nil {
		t.Fatal(err)
	}
}

func byAdminOf(n *node, e fsm.Entry) fsm.Entry {
	e.By = fsm.KeyPrincipal("admin")
	e.Auth = &fsm.Auth{Key: "admin", Revision: fsm.APIKeys.Get(n.State().Read(), "admin").Modified}
	e.Shown = adminSecret
	return e
}

func TestAFullNodeSaysSoDeletesAndRecovers(t *testing.T) {
	t.Parallel()
	disk := &tightDisk{}
	c := start(t, 1, disk.attach)
	n := c.waitLeader()
	old := c.must(n, tenant("old"))
	disk.leave(t, n, api.TiB)
	disk.leave(t, n, 0)
	problem := n.WriteProblem()
	if problem == nil || n.Health()[0].Reason != problem.Error() || !slices.Contains(n.Unready(), problem.Error()) {
		t.Fatalf("problem %v, health %+v, unready %v", problem, n.Health(), n.Unready())
	}
	create := tenant("new")
	many := fsm.ApplyMany.Entry(fsm.Operations{Operations: []fsm.Operation{{Op: create.Op, Body: create.Body}}})
	for _, e := range []fsm.Entry{create, many} {
		if _, err := n.Propose(t.Context(), byAdminOf(n, e)); api.CodeOf(err) != api.CodeUnavailable {
			t.Errorf("%s on a full node: %v", e.Op, err)
		}
	}
	c.must(n, byAdminOf(n, fsm.Tenants.Delete("", "old", old.Index)))
	if _, err := n.VerifyJournal(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	disk.leave(t, n, api.TiB)
	c.must(n, byAdminOf(n, create))
	if err := n.WriteProblem(); err != nil {
		t.Fatal(err)
	}
}

func TestOneFullNodeOfThreeIsReportedAndStopsNoOther(t *testing.T) {
	t.Parallel()
	disks := map[string]*tightDisk{"node1": {}, "node2": {}, "node3": {}}
	c := start(t, 3, func(name string, cfg *cluster.Config) { disks[name].attach(name, cfg) })
	leader := c.waitLeader()
	follower := c.follower()
	disks[leader.name].leave(t, leader, api.TiB)
	disks[leader.name].leave(t, leader, 0)
	c.must(follower, byAdminOf(leader, tenant("forwarded")))
	disks[follower.name].leave(t, follower, 0)
	c.eventually("the leader reports the follower", func() bool {
		return slices.ContainsFunc(c.waitLeader().Health(), func(h cluster.PeerHealth) bool {
			return h.Name == follower.name && h.Reason == follower.WriteProblem().Error()
		})
	})
}
