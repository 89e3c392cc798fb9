//go:build e2e

package agent_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

func TestAChangeThatCutsTheNodeOffIsTakenBackAndReported(t *testing.T) {
	t.Parallel()
	h := one(t)
	v := natNetwork(t, h)
	h.network.CutWhenTried(func(cut bool) { h.log.broken.Store(cut) })
	h.create(v)
	h.until("the change is taken back and the node says so", func(view *fsm.View) bool {
		problems := fsm.Nodes.Get(view, h.name).Network.Problems
		return len(problems) == 1 && problems[0].Network == "default/inside" && strings.Contains(problems[0].Reason, "rolled back")
	})
	h.network.CutWhenTried(nil)
	n := *fsm.Networks.Get(h.log.f.Read(), "default/inside")
	n.Description = "repeated"
	put(h, fsm.Networks.Put, n)
	h.until("another revision is tried, and stays", func(view *fsm.View) bool {
		return len(fsm.Nodes.Get(view, h.name).Network.Problems) == 0
	})
}

// TestALeaderMissingByChanceRefusesNoNetwork: it is missing for two trials, and
// the lease is renewed before each.
func TestALeaderMissingByChanceRefusesNoNetwork(t *testing.T) {
	t.Parallel()
	h := one(t, func(h *host) { h.timings.Trial = 200 * time.Millisecond })
	v := natNetwork(t, h)
	var trials atomic.Int64
	var seqs []uint64 // of the lease at each trial
	h.network.CutWhenTried(func(cut bool) {
		if cut {
			trials.Add(1)
			seqs = append(seqs, fsm.Leases.Get(h.log.f.Read(), h.name).Seq)
		}
		h.log.broken.Store(cut && trials.Load() < 3)
	})
	h.run(v)
	if got := trials.Load(); got != 3 {
		t.Errorf("the change was tried %d times, want 3", got)
	}
	for i := 1; i < len(seqs); i++ {
		if seqs[i] <= seqs[i-1] {
			t.Errorf("trial %d began with renewal %d, the one before with %d", i+1, seqs[i], seqs[i-1])
		}
	}
	if problems := fsm.Nodes.Get(h.log.f.Read(), h.name).Network.Problems; len(problems) != 0 && strings.Contains(problems[0].Reason,
		"rolled back") {
		t.Errorf("the node says of a network that it has: %+v", problems)
	}
}
