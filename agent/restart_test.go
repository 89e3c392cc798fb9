package agent_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestAGuestThatEndsTooOftenIsGivenUp: it is started as often as its policy
// says, stays off over a restart of the agent, and starts when somebody asks.
func TestAGuestThatEndsTooOftenIsGivenUp(t *testing.T) {
	t.Parallel()
	h := one(t)
	v := vm("web")
	v.Restart = &api.Restart{Attempts: 1}
	id := h.run(v)
	crash := func() {
		if err := h.hv.Crash(id); err != nil {
			t.Fatal(err)
		}
	}
	crash()
	h.until("it was started again", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.Restarts == 1 && i.State == api.InstanceRunning
	})
	crash()
	givenUp := func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.GivenUp != nil && i.State == api.InstanceFailed && strings.Contains(i.Reason, "crashed; giving up after 1 restart")
	}
	h.until("it is given up", givenUp)
	h.end()
	h.start()
	seq := fsm.Leases.Get(h.log.f.Read(), h.name).Seq
	h.until("a few renewals have passed", func(v *fsm.View) bool { return fsm.Leases.Get(v, h.name).Seq > seq+4 })
	if !givenUp(h.log.f.Read()) {
		t.Fatalf("after a restart of the agent it is %+v", h.instance(id))
	}
	h.power("web", api.PowerOn)
	h.until("it runs", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceRunning && i.GivenUp == nil
	})
}

// TestAGuestThatMayMoveIsLeftToAnotherNode: unless its disks keep it.
func TestAGuestThatMayMoveIsLeftToAnotherNode(t *testing.T) {
	t.Parallel()
	h := one(t)
	bound, free := vm("bound"), vm("free")
	free.Disks = nil
	for _, v := range []*api.VM{&bound, &free} {
		v.Restart = &api.Restart{Attempts: -1, Then: api.ThenMove, Delay: time.Hour}
		id := h.run(*v)
		if err := h.hv.Crash(id); err != nil {
			t.Fatal(err)
		}
		h.until(v.Name+" is given up", func(view *fsm.View) bool {
			i := fsm.Instances.Get(view, id)
			return i.GivenUp != nil && (i.Owner == "") == (v.Name == "free")
		})
	}
}

// TestAGuestThatIsTriedAgainIsGivenUpNoMore: a request to have another node try it, which
// arrives late, finds it taken back before the guest runs.
func TestAGuestThatIsTriedAgainIsGivenUpNoMore(t *testing.T) {
	t.Parallel()
	h := one(t)
	free := vm("free")
	free.Disks, free.Restart = nil, &api.Restart{Attempts: -1, Then: api.ThenMove}
	id := h.run(free)
	late := make(chan fsm.Entry, 1)
	var refused atomic.Bool
	twist := func(e fsm.Entry) (bool, error) {
		switch e.Op {
		case fsm.YieldInstance.Op():
			select {
			case late <- e:
			default:
			}
			return false, noLeader()
		case fsm.ReportInstance.Op():
			if d, _ := h.domain(id); d.State == api.InstanceRunning {
				select {
				case yield := <-late:
					_, err := h.log.apply(yield)
					refused.Store(err != nil)
				default:
				}
			}
		}
		return true, nil
	}
	h.log.twist.Store(&twist)
	if err := h.hv.Crash(id); err != nil {
		t.Fatal(err)
	}
	h.until("another node is to try it", func(*fsm.View) bool { return len(late) == 1 })
	h.task("again", api.TaskRestart, "free", "")
	h.until("it runs again", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceRunning && len(late) == 0
	})
	if !refused.Load() || h.instance(id).Owner != h.name {
		t.Errorf("a late request takes a guest away that runs: %+v", h.instance(id))
	}
}
