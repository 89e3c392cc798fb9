//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/cluster"
)

// TestALeaderThatInsistsOnAnOlderSnapshotHasItsWay: it has found nothing in the follower's log to go on
// from, and would offer the same for ever.
func TestALeaderThatInsistsOnAnOlderSnapshotHasItsWay(t *testing.T) {
	t.Parallel()
	s := sendLate(t)
	if err := s.to.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.from.kill() // nothing else comes from it
	for _, n := range s.nodes {
		if n != s.from && n != s.to {
			n.kill()
		}
	}
	for offer := 1; offer <= 4; offer++ {
		if installed := s.arrives(t); installed != (offer == 4) {
			t.Fatalf("offer %d: installed is %v", offer, installed)
		}
	}
	for _, n := range s.nodes {
		n.restart()
	}
	s.must(s.waitLeader(), tenant("last"))
	s.converged(s.nodes...)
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
