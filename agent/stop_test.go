package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// How a guest was ended is said: in the step of the task that restarts it, and
// in the reason of the instance that is off.
func TestHowAGuestWasEndedIsSaid(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	step := func(name string) string { return fsm.Tasks.Get(h.log.f.Read(), name).Step }
	h.task("polite", api.TaskRestart, "web", "")
	h.untilTask("polite", api.TaskDone)
	if got := step("polite"); got != "the VM was shut down through the guest agent" {
		t.Errorf("the restart of a guest whose agent answers says %q", got)
	}
	h.untilState(id, api.InstanceRunning)
	if _, err := h.hv.FreezeGuest(t.Context(), id, time.Hour); err != nil { // its agent refuses to shut it down
		t.Fatal(err)
	}
	h.task("frozen", api.TaskRestart, "web", "")
	h.untilTask("frozen", api.TaskDone)
	if got := step("frozen"); !strings.HasPrefix(got, "the VM was shut down through ACPI") {
		t.Errorf("the restart of a guest whose agent refuses says %q", got)
	}
	h.untilState(id, api.InstanceRunning)
	h.task("forced", api.TaskRestart, "web", `{"force": true}`)
	h.untilTask("forced", api.TaskDone)
	if got := step("forced"); got != "the VM was force stopped" {
		t.Errorf("a forced restart says %q", got)
	}
	h.untilState(id, api.InstanceRunning)
	h.power("web", api.PowerOff)
	h.until("the instance says how its guest was ended", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceStopped && i.Reason == "shut down through the guest agent"
	})
	h.end()
	h.start()
	epoch := h.epoch()
	h.until("the agent is back", func(v *fsm.View) bool { return fsm.Leases.Get(v, h.name).Seq > 2 && h.epoch() == epoch })
	if got := h.instance(id).Reason; got != "shut down through the guest agent" {
		t.Errorf("after a restart of the agent the reason is %q", got)
	}
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	if got := h.instance(id).Reason; got != "" {
		t.Errorf("a guest that runs has the reason %q", got)
	}
}
