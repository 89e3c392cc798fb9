//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// Row 2: a deposed leader that still believes it leads serves no linearizable
// read, even while its own lease lasts.
func TestRow02ADeposedLeaderServesNoRead(t *testing.T) {
	t.Parallel()
	net := newNetwork()
	c := start(t, 3, func(name string, cfg *cluster.Config) { net.attach(name, cfg) })
	old := c.follower()
	old.cfg.Timing = patientTiming()
	old.restart() // it will not notice that it is alone
	var others []*node
	for _, n := range c.nodes {
		if n != old {
			others = append(others, n)
		}
	}
	var out fsm.Outcome
	for try := 1; ; try++ {
		c.handOver(old)
		net.isolate(old.name, true) // unless the others, which are impatient, have asked it for its vote by now
		c.eventually("another leader", func() bool { return others[0].IsLeader() || others[1].IsLeader() })
		out = c.must(others[0], tenant(fmt.Sprint("later-", try)))
		if old.IsLeader() {
			break
		}
		if try == 20 {
			t.Fatal("the old leader noticed: the test does not test")
		}
		net.isolate(old.name, false)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := old.ReadIndex(ctx); api.CodeOf(err) != api.CodeNoLeader {
		t.Fatalf("a read on the deposed leader: %v", err)
	}
	net.isolate(old.name, false)
	c.eventually("the old leader reads what it missed", func() bool {
		index, err := old.ReadIndex(t.Context())
		return err == nil && index >= out.Index && fsm.Tenants.Get(old.State().Read(), out.Key) != nil
	})
}

// Row 4: a leader whose disk hangs ends itself, and the others go on.
func TestRow04ALeaderWithAHungDiskIsReplaced(t *testing.T) {
	t.Parallel()
	net, f := newNetwork(), &faults{}
	c := start(t, 3, func(name string, cfg *cluster.Config) {
		net.attach(name, cfg)
		f.attach(name, cfg)
		cfg.StoreDeadline = 0 // that of a node
	})
	l := c.waitLeader()
	log := f.of(l.name)
	log.hang.Store(true)
	t.Cleanup(func() { close(log.resume) })
	go func() {
		_, _ = l.Propose(t.Context(), tenant("hangs")) // its outcome is unknown
	}()
	began := time.Now()
	select {
	case <-l.ended:
	case <-time.After(patience):
		t.Fatal("the leader goes on with a hung disk")
	}
	net.isolate(l.name, true) // the process is gone
	for _, n := range c.nodes {
		if n != l {
			c.must(n, tenant("goes-on"))
			break
		}
	}
	if took := time.Since(began); took > time.Minute { // it takes 3 s where nothing else runs
		t.Fatalf("replaced after %v", took)
	}
}

// Row 6: a leader that keeps its followers and commits nothing ends itself.
func TestRow06ALeaderThatCannotCommitEndsItself(t *testing.T) {
	t.Parallel()
	c := start(t, 2, nil)
	for _, n := range c.nodes {
		n.cfg.CommitDeadline = 5 * time.Second // also for a busy machine to commit in
	}
	l := c.settle()
	other := c.follower()
	other.kill() // the transfer below waits for it, and refuses writes meanwhile
	_ = l.Raft().LeadershipTransferToServer(raft.ServerID(other.Self().ID), raft.ServerAddress(other.Self().Address))
	if l.CommitsInTime(t.Context()) {
		t.Fatal("it commits without a quorum")
	}
	select {
	case <-l.ended:
		if l.fatal[0].ExitStatus != cluster.ExitRestart {
			t.Fatalf("ended with %+v", l.fatal[0])
		}
	case <-time.After(patience):
		t.Fatal("the leader goes on")
	}
}

// Row 7: after the loss of the leader the cluster commits again soon. The best
// of some losses counts, so that a busy machine does not matter.
func TestRow07LeaderLossIsShort(t *testing.T) {
	t.Parallel()
	c := start(t, 3, func(_ string, cfg *cluster.Config) { cfg.Timing = cluster.FastTiming() })
	best := time.Hour
	for range 3 {
		l := c.waitLeader()
		other := c.follower()
		l.kill()
		began := time.Now()
		c.must(other, tenant(fmt.Sprint("t", began.UnixNano())))
		best = min(best, time.Since(began))
		l.restart()
		c.converged(c.nodes...)
	}
	if best > 8*time.Second {
		t.Fatalf("no commit for %v, at best", best)
	}
}
