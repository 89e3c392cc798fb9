package cluster_test

import (
	"os"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

// TestACopyOfANodeThatRunsIsRefused: a machine was cloned while it was off, and both were
// started. The others go on talking to the first.
func TestACopyOfANodeThatRunsIsRefused(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	n := c.nodes[2]
	n.kill()
	copied := newNode(t, "copy", func(cfg *cluster.Config) { cfg.Timing = n.cfg.Timing })
	if err := os.CopyFS(copied.cfg.DataDir, os.DirFS(n.cfg.DataDir)); err != nil {
		t.Fatal(err)
	}
	n.restart()
	c.ready(n)
	c.must(n, tenant("since"))
	reached := n.State().Index()
	c.eventually("the leader knows that the copy is outdated too", func() bool {
		for _, h := range c.waitLeader().Health() {
			if h.ID == n.Self().ID {
				return h.Applied >= reached
			}
		}
		return false
	})
	own, runs := copied.cfg.Advertise, "is already running at "+n.cfg.Advertise
	for _, copied.cfg.Advertise = range []string{n.cfg.Advertise, own} { // the setting may have been copied too
		if err := refusesToStart(t, copied, "a copy"); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), runs) {
			t.Errorf("got %v", err)
		}
		copied.cfg.Listener = nil
	}
	c.must(c.nodes[0], tenant("after"))
	c.converged(c.nodes...)
	n.kill()
	copied.cfg.DataDir = n.cfg.DataDir // the first copy is outdated by now
	copied.open()                      // the machine was moved, then
	c.nodes[2] = copied
	c.must(copied, tenant("moved"))
	c.converged(c.nodes...)
}

// TestASnapshotOfAnotherClusterIsRefused: it is whole, and names where it is from.
func TestASnapshotOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	a, b := start(t, 1, nil).nodes[0], start(t, 1, nil).nodes[0]
	for _, n := range []*node{a, b} {
		if err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.kill()
	}
	if err := os.RemoveAll(a.cfg.DataDir + "/snapshots"); err != nil {
		t.Fatal(err)
	}
	copyInto(t, a.cfg.DataDir, b.cfg.DataDir, "snapshots")
	if err := refusesToStart(t, a, "another cluster's snapshot"); !strings.Contains(err.Error(), "does not belong to cluster "+a.ClusterID()) {
		t.Errorf("got %v", err)
	}
}
