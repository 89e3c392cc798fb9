//go:build !race

package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// slowToNotice lets node1 lead for up to five seconds more once it is alone, in which
// the others elect another leader.
func slowToNotice(name string, cfg *cluster.Config) {
	cfg.Timing = calmTiming()
	if name == "node1" {
		cfg.Timing = cluster.Timing{Heartbeat: 5 * time.Second, Election: 5 * time.Second, Lease: 5 * time.Second}
	}
}

// leadFirst makes node1 the leader, and returns it and the others.
func (v *virtual) leadFirst() (first *node, others []*node) {
	v.t.Helper()
	v.handOver(v.nodes[0])
	return v.nodes[0], v.nodes[1:]
}

// replaced waits until one of these nodes leads.
func (v *virtual) replaced(among []*node) *node {
	v.t.Helper()
	var leader *node
	v.eventually("another leader", func() bool {
		for _, n := range among {
			if n.IsLeader() {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// Row 1: what a former leader takes into its log has the term that it led in, and no
// later one that it hears of meanwhile: two entries of one index and term would
// otherwise differ, and Raft would never notice.
func TestVirtualRow01FormerLeadersWriteInNoTermThatTheyNeverLed(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, func(name string, cfg *cluster.Config) {
		long := 4 * time.Second
		if name == "node1" { // it leads on for long, and after some failures tries seldom to reach others
			long = 30 * time.Second
		}
		cfg.Timing = cluster.Timing{Heartbeat: long, Election: long, Lease: long}
	}, func(v *virtual) {
		const mark = "of a former leader"
		v.net.refuses = true
		tried := 0
		for range 20 {
			if v.broken() {
				return
			}
			former, others := v.leadFirst()
			term := former.Raft().CurrentTerm()
			v.disks[former.name].onStore(func(l *raft.Log) {
				if bytes.Equal(l.Data, []byte(mark)) && l.Term != term {
					v.mu.Lock()
					defer v.mu.Unlock()
					v.failed("an entry of the leader of term %d says that it is of term %d", term, l.Term)
				}
			})
			v.cutOff(former, true)
			v.net.reset(former.cfg.Advertise)
			v.replaced(others)
			<-time.After(8 * time.Second) // by now the new leader tries a heartbeat more often than anything else
			if former.Raft().State() == raft.Leader {
				tried++
			}
			v.cutOff(former, false)
			for end := time.Now().Add(3 * time.Second); time.Now().Before(end) && !v.broken(); {
				_ = former.Raft().Apply([]byte(mark), time.Second) // nobody commits it
				<-time.After(time.Millisecond)
			}
		}
		if tried < 10 {
			t.Errorf("the former leader led on in %d of 20 tries only: the test does not test", tried)
		}
	})
}

// Row 2: answers that were under way while another leader was elected, as after a
// pause of the process, confirm no read.
func TestVirtualRow02AnswersFromBeforeConfirmNoRead(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, slowToNotice, func(v *virtual) {
		tried := 0
		for i := range 10 {
			former, others := v.leadFirst()
			for _, n := range others { // it still speaks, and its answers wait
				v.net.set(n.cfg.Advertise, former.cfg.Advertise, true)
			}
			<-time.After(1200 * time.Millisecond)
			v.cutOff(former, true)
			now := v.replaced(others)
			made := v.must(now, tenant(fmt.Sprint("later-", i)))
			if former.IsLeader() {
				tried++
			}
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			read := make(chan error, 1)
			go func() {
				_, err := former.ReadIndex(ctx)
				read <- err
			}()
			<-time.After(time.Millisecond)
			for _, n := range others { // now they come
				v.net.set(n.cfg.Advertise, former.cfg.Advertise, false)
			}
			if err := <-read; err == nil && fsm.Tenants.Get(former.State().Read(), made.Key) == nil {
				t.Errorf("a read through the former leader misses %s, which was acknowledged before", made.Key)
			}
			cancel()
			v.cutOff(former, false)
		}
		if tried < 5 {
			t.Errorf("the former leader led on in %d of 10 tries only: the test does not test", tried)
		}
	})
}

// Row 10: who has just begun to lead serves no read before its own barrier: until then
// it may not know what is committed.
func TestVirtualRow10LeadersReadNothingBeforeTheirBarrier(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, nil, func(v *virtual) {
		for i := range 5 {
			v.slowDisks(0)
			v.writesWithin(time.Minute, fmt.Sprint("before-", i))
			for _, n := range v.nodes {
				v.crash(n)
			}
			v.slowDisks(200 * time.Millisecond) // so that the barrier takes a while
			for _, n := range v.nodes {
				v.boot(n)
			}
			var readers sync.WaitGroup
			for r := range uint64(6) {
				readers.Go(func() {
					for random := rand.New(rand.NewPCG(uint64(i), r)); !v.read(context.Background(), random); {
						<-time.After(time.Millisecond)
					}
				})
			}
			readers.Wait()
		}
	})
}

// Row 3: entries that only a former leader had, beyond the end of a snapshot that it
// is given, keep it from following until it starts again, and no longer.
func TestVirtualRow03AFormerLeaderFollowsAfterItsRestart(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, func(name string, cfg *cluster.Config) {
		slowToNotice(name, cfg)
		cfg.TrailingEntries = 5
	}, func(v *virtual) {
		former, others := v.leadFirst()
		v.cutOff(former, true)
		for range 200 {
			_ = former.Raft().Apply([]byte("of nobody else"), time.Second)
		}
		now := v.replaced(others)
		for i := range 60 {
			v.must(now, tenant(fmt.Sprint("t", i)))
		}
		for _, n := range others {
			if err := n.Snapshot(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
		v.cutOff(former, false)
		v.writesWithin(time.Minute, "after")
		v.followsWithin(time.Minute, former)
	})
}

// Row 4: a disk that hangs keeps its leader from all writes, and not from telling the
// others that it leads. It ends itself, and somebody else writes soon.
func TestVirtualRow04ALeaderWithAHungDiskIsReplacedSoon(t *testing.T) {
	t.Parallel()
	const seeds, within = 10, 5 * time.Second
	var longest time.Duration
	for seed := range uint64(seeds) {
		inBubble(t, 3, seed, nil, func(v *virtual) {
			leader, _ := v.leadFirst()
			v.disks[leader.name].takes(time.Hour)
			gone := make(chan struct{})
			go func() { // the process; another one could not even write its vote down
				defer close(gone)
				<-leader.ended
				v.crash(leader)
			}()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			hung := time.Now()
			v.write(ctx, v.random, "after")
			took := time.Since(hung)
			longest = max(longest, took)
			if took > within {
				v.t.Errorf("seed %d: no write got through for %v, want one within %v", seed, took, within)
			}
			<-gone
		})
	}
	t.Logf("the disks of %d leaders hung: no write was acknowledged for %v at most (promised: %v)", seeds, longest.Round(time.Millisecond), within)
}

// Row 6: a transfer of the lead that comes to no end keeps a leader from taking
// writes, and its heartbeats keep the others from electing one. It ends itself.
func TestVirtualRow06AnInterruptedTransferStopsNobodyForLong(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, func(name string, cfg *cluster.Config) {
		cfg.Timing = calmTiming()
		cfg.Timing.Election = 5 * time.Minute // for so long Raft keeps trying
		if name != "node1" {
			cfg.Timing.Election = cfg.Timing.Heartbeat
		}
	}, func(v *virtual) {
		leader, others := v.leadFirst()
		away := others[0]
		v.crash(away)
		v.writesWithin(time.Minute, "missed")
		_ = leader.Raft().LeadershipTransferToServer(raft.ServerID(away.Self().ID), raft.ServerAddress(away.cfg.Advertise))
		<-time.After(time.Second)
		if err := leader.Raft().Apply(nil, time.Second).Error(); err == nil {
			t.Error("the leader takes writes: the test does not test")
		}
		v.writesWithin(time.Minute, "after")
		v.boot(away)
	})
}

// Row 24: Raft pauses the longer the more often a follower has not answered, up to ten
// seconds. One that is back has what it missed at once, however long it was away.
func TestVirtualRow24ANodeThatIsBackCatchesUpAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, nil, func(v *virtual) {
		_, others := v.leadFirst()
		for i := range 4 { // at different moments of such a pause
			v.crash(others[0])
			v.writesWithin(time.Minute, fmt.Sprint("missed", i))
			<-time.After(time.Minute + time.Duration(i)*3*time.Second)
			v.boot(others[0])
			v.followsWithin(time.Second, others[0])
		}
	})
}

// Row 24: what a leader asked a follower while that was away may keep their connection silent for
// long. Once the follower answers heartbeats again, it confirms reads as well.
func TestVirtualRow24ANodeThatIsBackConfirmsReadsAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, nil, func(v *virtual) {
		leader, others := v.leadFirst()
		<-time.After(time.Minute) // it has asked everybody something
		v.net.forget(others[0].cfg.Advertise)
		<-time.After(11 * time.Second) // Raft has given up all its connections, and no ping has failed yet
		v.crash(others[1])
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := leader.ReadIndex(ctx); err != nil {
			t.Error(err)
		}
		v.boot(others[1])
	})
}

// Row 24: nothing waits for a follower that is away once it is no member, or its leader no leader.
func TestVirtualRow24NobodyWaitsForANodeInVain(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(v *virtual, leader, away, other *node){
		"it is removed": func(v *virtual, leader, away, _ *node) {
			if err := leader.Raft().RemoveServer(raft.ServerID(away.Self().ID), 0, 0).Error(); err != nil {
				v.t.Error(err)
			}
		},
		"its leader is left alone": func(v *virtual, _, _, other *node) { v.crash(other) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, 1, nil, func(v *virtual) {
				leader, others := v.leadFirst()
				away := others[0].Self()
				v.crash(others[0])
				<-time.After(time.Minute)
				ended := make(chan error, 1)
				go func() {
					in := raft.AppendEntriesRequest{Term: leader.Stats().Term, PrevLogEntry: 1}
					ended <- leader.Transport().AppendEntries(raft.ServerID(away.ID), raft.ServerAddress(away.Address), &in, &raft.AppendEntriesResponse{})
				}()
				<-time.After(time.Minute)
				if len(ended) > 0 {
					t.Error("Raft hears of the failure while the follower is away")
				}
				end(v, leader, others[0], others[1])
				<-time.After(5 * time.Second)
				if len(ended) == 0 {
					t.Error("the follower is still waited for")
				}
			})
		})
	}
}

// writesWithin demands that a write gets through, while nodes that end themselves
// are started again.
func (v *virtual) writesWithin(limit time.Duration, name string) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		v.write(ctx, v.random, name)
	}()
	for {
		select {
		case <-done:
			if ctx.Err() != nil {
				v.t.Fatalf("no write got through within %v", limit)
			}
			return
		case <-time.After(100 * time.Millisecond):
			v.supervise()
		}
	}
}

// followsWithin demands that a node has what the others have, while nodes that end
// themselves are started again.
func (v *virtual) followsWithin(limit time.Duration, n *node) {
	v.t.Helper()
	for end := time.Now().Add(limit); ; {
		v.supervise()
		index := uint64(0)
		for _, other := range v.nodes {
			index = max(index, other.State().Index())
		}
		if n.State().Index() == index {
			return
		}
		if time.Now().After(end) {
			v.t.Fatalf("%s does not follow within %v: it is at %d of %d", n.name, limit, n.State().Index(), index)
		}
		<-time.After(100 * time.Millisecond)
	}
}
