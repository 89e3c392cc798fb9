//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
)

// conflictingTail is a cluster whose former leader is cut off, with entries that nobody else has. They
// reach beyond the snapshots that the others have taken since.
func conflictingTail(t *testing.T, form string) (c *testCluster, net *network, former *node, others []*node) {
	t.Helper()
	net = newNetwork()
	c = start(t, 3, func(name string, cfg *cluster.Config) {
		net.attach(name, cfg)
		cfg.LogStore, cfg.TrailingEntries = form, 5
	})
	former = c.waitLeader()
	net.isolate(former.name, true)
	base := former.Raft().LastIndex()
	for range 200 { // it takes them into its log before it notices that it is alone
		_ = former.Raft().Apply([]byte("of nobody's else"), time.Second)
	}
	for _, n := range c.nodes {
		if n != former {
			others = append(others, n)
		}
	}
	c.eventually("another leader", func() bool { return others[0].IsLeader() || others[1].IsLeader() })
	for i := range 60 {
		c.must(others[0], tenant(fmt.Sprint("t", i)))
	}
	for _, n := range others {
		if err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if last, compacted := former.Raft().LastIndex(), others[0].Stats().Snapshot; last < compacted+50 || base >= compacted-5 {
		t.Fatalf("its log ends at %d after %d, the snapshot at %d: the test does not test", last, base, compacted)
	}
	return c, net, former, others
}

// Row 3: entries that only a former leader had, beyond what a snapshot holds
// that it is given, keep it from following until its process ends, and no
// longer: they are gone from the disk.
func TestRow03AConflictingTailDoesNotSurviveARestart(t *testing.T) {
	t.Parallel()
	for _, form := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			c, net, former, others := conflictingTail(t, form)
			net.isolate(former.name, false)
			c.must(others[0], tenant("after"))
			select {
			case <-former.ended: // Raft still takes the tail for the end of its log, and refuses what follows the snapshot
			case <-time.After(patience):
				t.Fatal("it neither follows nor ends: the test does not test")
			}
			if f := former.fatal[0]; f.ExitStatus != cluster.ExitRestart {
				t.Fatalf("ended with %+v", f)
			}
			former.restart()
			if last := former.Raft().LastIndex(); last > others[0].Raft().LastIndex() {
				t.Fatalf("after its restart the log still ends at %d", last)
			}
			c.must(others[0], tenant("after-its-restart"))
			c.converged(c.nodes...)
		})
	}
}

// Row 3a: such a node may die with the snapshot on its disk and the tail still in its log. The tail counts
// for nothing then, neither at its start nor when survivors are compared.
func TestRow03AConflictingTailGivesWayToASnapshotOnDisk(t *testing.T) {
	t.Parallel()
	for _, form := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			c, net, former, others := conflictingTail(t, form)
			former.kill()
			snapshot := others[0].Stats().Snapshot
			if err := os.CopyFS(filepath.Join(former.cfg.DataDir, "snapshots"), os.DirFS(filepath.Join(others[0].cfg.DataDir, "snapshots"))); err != nil {
				t.Fatal(err)
			}
			if knows, err := cluster.Recover(former.cfg, "", true); err != nil || knows.Index != snapshot {
				t.Errorf("as a survivor it is %+v, %v; want it at the snapshot's %d", knows, err, snapshot)
			}
			former.restart()
			if last := former.Raft().LastIndex(); last != snapshot {
				t.Fatalf("its log ends at %d, the snapshot at %d", last, snapshot)
			}
			net.isolate(former.name, false)
			c.must(others[0], tenant("after"))
			c.converged(c.nodes...)
		})
	}
}
