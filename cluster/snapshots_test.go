package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/cluster"
)

// TestOwnSnapshotsAreNoInstalls: an install empties the log, and until an entry comes Raft takes the same
// snapshot at each look. A node that is cut off just then is not wedged.
func TestOwnSnapshotsAreNoInstalls(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.nodes[0]
	for range 10 {
		if err := n.SnapshotAgain(); err != nil {
			t.Fatal(err)
		}
	}
	c.must(n, tenant("after"))
	select {
	case <-n.ended:
		t.Errorf("the node has ended: %v", n.fatal[0].Err)
	default:
	}
}

// TestHalfASnapshotIsRemovedAtTheNextStart: each death in the middle of one would cost as much of the disk.
func TestHalfASnapshotIsRemovedAtTheNextStart(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	half := filepath.Join(n.cfg.DataDir, "snapshots", "2-17-1798224741011.tmp")
	if err := os.MkdirAll(half, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(half, "state.bin"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.restart()
	if _, err := os.Stat(half); !os.IsNotExist(err) {
		t.Errorf("it is still there: %v", err)
	}
}

// TestANodeThatDiedOverAnInstallGoesOn: the snapshot is on its disk before the old log is gone, and
// what the leader sends next does not follow on that log.
func TestANodeThatDiedOverAnInstallGoesOn(t *testing.T) {
	t.Parallel()
	for _, form := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			c := start(t, 3, func(_ string, cfg *cluster.Config) { cfg.LogStore = form })
			lag := c.follower()
			lag.kill()
			leader := c.waitLeader()
			for i := range 10 {
				c.must(leader, tenant(fmt.Sprint("t", i)))
			}
			if err := leader.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := os.CopyFS(filepath.Join(lag.cfg.DataDir, "snapshots"), os.DirFS(filepath.Join(leader.cfg.DataDir, "snapshots"))); err != nil {
				t.Fatal(err)
			}
			leader.restart()   // it would go on where the old log ends
			for i := range 2 { // the second start reads what the first has made of the log
				lag.restart()
				c.must(c.waitLeader(), tenant(fmt.Sprint("after", i)))
				c.converged(c.nodes...)
			}
		})
	}
}
