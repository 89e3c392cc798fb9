//go:build e2e

package agent_test

import (
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestDeathAtAnyPointOfAMove ends the agent before and after each contact with
// the world while a disk moves: under a running guest, of a guest that ends
// while the agent is away, of one that is off, and with a copy that breaks
// meanwhile, or breaks before the guest ends. One that ended may also start, write and
// end again before anybody goes on with the move. The disk ends in one pool, which the
// row names and the guest uses, and holds what the guest wrote last.
func TestDeathAtAnyPointOfAMove(t *testing.T) {
	t.Parallel()
	points := 38
	if testing.Short() {
		points = 12
	}
	for _, how := range []string{"running", "ending", "off", "breaking", "breaking and ending", "returning"} {
		for n := 1; n <= points; n++ {
			t.Run(fmt.Sprintf("%s/%d", how, n), func(t *testing.T) {
				t.Parallel()
				h := one(t)
				h.addPool("fast")
				id := h.run(vm("web"))
				h.write("web-root", "kept")
				if how == "off" {
					h.power("web", api.PowerOff)
					h.untilState(id, api.InstanceStopped)
				}
				h.move("t1", "web-root", "fast")
				h.dieMoving(n)
				want := h.happens(id, how)
				_ = h.hv.Close()
				h.start()
				if how == "returning" {
					h.until("the guest is back", func(*fsm.View) bool { return h.writes(id, "written later") })
					want = "written later"
					h.power("web", api.PowerOff)
					h.untilState(id, api.InstanceStopped)
				}
				if task := h.leadTask("t1"); task.State != api.TaskDone {
					t.Fatalf("the task is %+v", task)
				}
				h.until("one copy is left", func(*fsm.View) bool { return h.files("web-root") == h.volume("web-root").Pool })
				h.wantMoved("web-root", "fast")
				if got := h.read("web-root"); got != want {
					t.Errorf("the disk holds %q, want %q", got, want)
				}
				h.power("web", api.PowerOn)
				h.untilState(id, api.InstanceRunning)
				h.until("the guest uses the disk where its row says it is", func(*fsm.View) bool { return h.uses(id, "fast") })
			})
		}
	}
}
