//go:build !race

package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/cluster"
)

const (
	virtualSeeds = 8                // of every run
	virtualChaos = 90 * time.Second // of the clock of the nodes, for each seed

	virtualFirst = "DEBVISOR_VIRTUAL_FIRST" // the first seed; with it nodes log, when tests say all
)

// virtualFaults are what a run may meet, each until the next one.
var virtualFaults = []struct {
	name string
	do   func(*virtual)
}{
	{"nothing", func(*virtual) {}},
	{"one is cut off", func(v *virtual) { v.cutOff(v.any(), true) }},
	{"the leader is cut off", func(v *virtual) { v.cutOff(v.leaderOrAny(), true) }},
	{"one hears nobody", func(v *virtual) {
		deaf := v.leaderOrAny()
		for _, n := range v.nodes {
			v.net.set(n.cfg.Advertise, deaf.cfg.Advertise, true)
		}
	}},
	{"two do not see each other", func(v *virtual) {
		a, b := v.leaderOrAny().cfg.Advertise, v.any().cfg.Advertise
		v.net.set(a, b, true)
		v.net.set(b, a, true)
	}},
	{"all are cut off", func(v *virtual) {
		for _, n := range v.nodes {
			v.cutOff(n, true)
		}
	}},
	{"the network is slow", func(v *virtual) { v.net.quality(300*time.Millisecond, 0) }},
	{"packets are lost", func(v *virtual) { v.net.quality(20*time.Millisecond, 0.3) }},
	{"the disks are slow", func(v *virtual) { v.slowDisks(250 * time.Millisecond) }},
	{"one loses its power", func(v *virtual) { v.crash(v.any()) }},
	{"the leader loses its power", func(v *virtual) { v.crash(v.leaderOrAny()) }},
	{"all lose their power", func(v *virtual) {
		for _, n := range v.nodes {
			v.crash(n)
		}
	}},
}

func (v *virtual) any() *node { return v.nodes[v.random.IntN(len(v.nodes))] }

func (v *virtual) leaderOrAny() *node {
	for _, n := range v.nodes {
		if s := v.up[n.name].Load(); s != nil && s.IsLeader() {
			return n
		}
	}
	return v.any()
}

func (v *virtual) slowDisks(by time.Duration) {
	for _, n := range v.nodes {
		v.disks[n.name].takes(by)
	}
}

// heal ends all faults.
func (v *virtual) heal() {
	v.net.quality(time.Millisecond, 0)
	v.slowDisks(0)
	for _, n := range v.nodes {
		v.cutOff(n, false)
	}
	for _, n := range v.nodes {
		v.boot(n)
	}
}

// virtualRun is what one seed came to.
type virtualRun struct {
	writes, terms int
	reads         atomic.Int64
	healed        time.Duration
	faults        map[string]int
}

// chaos lets clients write and read while faults come and go, and then demands
// that all is well.
func (v *virtual) chaos(seed uint64, length time.Duration) *virtualRun {
	run := &virtualRun{faults: map[string]int{}}
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for c := range 3 {
		clients.Go(func() {
			random := rand.New(rand.NewPCG(seed, 10+uint64(c)))
			for i := 0; ctx.Err() == nil; i++ {
				v.write(ctx, random, fmt.Sprintf("w%d-%d", c, i))
				<-time.After(time.Duration(random.IntN(100)) * time.Millisecond)
			}
		})
		clients.Go(func() {
			random := rand.New(rand.NewPCG(seed, 20+uint64(c)))
			for ctx.Err() == nil {
				if v.read(ctx, random) {
					run.reads.Add(1)
				}
				<-time.After(time.Duration(random.IntN(50)) * time.Millisecond)
			}
		})
	}
	for end := time.Now().Add(length); time.Now().Before(end) && !v.broken(); {
		fault := virtualFaults[v.random.IntN(len(virtualFaults))]
		run.faults[fault.name]++
		fault.do(v)
		<-time.After(time.Duration(100+v.random.IntN(4000)) * time.Millisecond)
		v.supervise()
		if v.random.IntN(3) > 0 {
			v.heal()
		}
	}
	v.heal()
	healed := time.Now()
	v.write(context.Background(), v.random, "healed")
	run.healed = time.Since(healed)
	cancel()
	clients.Wait()
	v.supervise()
	v.holds()
	run.writes, run.terms = len(v.acked), len(v.leaders)
	return run
}

// healedWithin is how soon the cluster writes again after all faults. In every other run one
// node has timeouts of five seconds, see settingsOf.
func healedWithin(seed uint64) time.Duration {
	if seed%2 == 0 {
		return 15 * time.Second
	}
	return 5 * time.Second
}

// settingsOf lets nodes that were away meet snapshots, and in every other run one
// lead on for a while when it is alone.
func settingsOf(seed uint64) func(string, *cluster.Config) {
	return func(name string, cfg *cluster.Config) {
		cfg.SnapshotEntries, cfg.TrailingEntries, cfg.SnapshotEvery = 200, 50, 5*time.Second
		if seed%2 == 0 {
			slowToNotice(name, cfg)
		}
	}
}
