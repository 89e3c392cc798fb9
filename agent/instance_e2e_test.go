//go:build e2e

package agent_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestGuestThatDiesIsNoticedWithinASecondAndStartedAgain(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	best := time.Hour
	for n := uint64(1); n <= 2 || n <= 4 && best > time.Second; n++ {
		if err := h.hv.Crash(id); err != nil {
			t.Fatal(err)
		}
		best = min(best, h.within("the crash is known", func(v *fsm.View) bool {
			i := fsm.Instances.Get(v, id)
			return strings.Contains(i.Reason, "crashed") && (i.State == api.InstanceFailed || i.Restarts == n)
		}))
		h.until("the guest runs again", func(v *fsm.View) bool {
			i := fsm.Instances.Get(v, id)
			return i.State == api.InstanceRunning && i.Restarts == n && len(i.Drift) == 0
		})
	}
	if best > time.Second {
		t.Errorf("a crash was known after %v, at best", best)
	}
}

func TestGuestThatShutItselfDownStaysOffUntilAsked(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	off := func() {
		t.Helper()
		if err := h.hv.PowerOff(id); err != nil {
			t.Fatal(err)
		}
		h.within("the shutdown is shown as drift", func(v *fsm.View) bool {
			i := fsm.Instances.Get(v, id)
			return i.State == api.InstanceStopped && len(i.Drift) == 1 && strings.Contains(i.Drift[0], "shut itself down")
		})
	}
	off()
	h.end()
	h.start()
	if d, _ := h.domain(id); d.State != api.InstanceStopped {
		t.Fatalf("the guest is %s after a restart of the agent, want stopped", d.State)
	}
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	off()
	h.task("t1", api.TaskRestart, "web", "")
	h.untilTask("t1", api.TaskDone)
	h.untilState(id, api.InstanceRunning)
	off()
	h.power("web", api.PowerOff)
	h.until("the wish is met", func(v *fsm.View) bool { return len(fsm.Instances.Get(v, id).Drift) == 0 })
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	if got := h.instance(id).Restarts; got != 0 {
		t.Errorf("%d restarts are counted, want none", got)
	}
}

func TestChangeBehindOurBackIsShownAsDrift(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	if err := h.hv.Tamper(id, 32*api.MiB); err != nil {
		t.Fatal(err)
	}
	h.within("the memory is shown", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return len(i.Drift) == 1 && strings.Contains(i.Drift[0], "memory_bytes")
	})
	if err := h.hv.Pause(id); err != nil {
		t.Fatal(err)
	}
	h.within("the pause is shown", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstancePaused && len(i.Drift) == 2
	})
	h.task("t1", api.TaskRestart, "web", `{"force":true}`)
	h.untilTask("t1", api.TaskDone)
	h.until("a restart heals both", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceRunning && len(i.Drift) == 0
	})
}

// A backoff that has grown while nothing was committed does not hold up what
// can be told as soon as something is.
func TestWhatWentUnheardIsToldWithTheNextCommits(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	var refused, renewals, late atomic.Int64
	twist := func(e fsm.Entry) (bool, error) {
		switch {
		case e.Op == fsm.RenewNodes.Op():
			renewals.Add(1)
		case e.Op == fsm.ReportInstance.Op() && refused.Load() < 5:
			refused.Add(1)
			renewals.Store(0)
			return false, noLeader()
		case e.Op == fsm.ReportInstance.Op():
			late.CompareAndSwap(0, renewals.Load())
		}
		return true, nil
	}
	h.log.twist.Store(&twist)
	h.power("web", api.PowerOff)
	h.untilState(id, api.InstanceStopped)
	if got := late.Load(); got > 30 {
		t.Errorf("%d renewals were committed before the report was proposed again, want as many as pass in a quarter of a second", got)
	}
}
