package agent_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAGuestWaitsForAVolumeThatAnotherGuestHasNotReleased(t *testing.T) {
	t.Parallel()
	h := one(t, deafGuests) // they release no disks
	put(h, fsm.Volumes.Put, api.Volume{Meta: vm("data").Meta, Pool: fsm.DefaultPool, SizeBytes: api.GiB})
	withData := func(name string) api.VM {
		v := vm(name)
		v.Disks = append(v.Disks, api.Disk{Name: "data", Volume: "data"})
		return v
	}
	old := h.run(withData("old"))
	h.edit("old", func(v *api.VM) { v.Disks = v.Disks[:1] })
	h.untilUpdated("old", 1)
	id := h.create(withData("new"))
	h.until("the new VM waits for the old guest", func(v *fsm.View) bool {
		return strings.Contains(fsm.Instances.Get(v, id).Reason, "default.old")
	})
	if _, exists := h.domain(id); exists {
		t.Fatal("two guests have the volume")
	}
	h.task("stop", api.TaskStop, "old", "")
	h.untilState(old, api.InstanceStopped)
	h.edit("new", func(v *api.VM) { v.Description = "retry now" })
	h.untilState(id, api.InstanceRunning)
}
