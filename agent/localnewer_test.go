package agent_test

import (
	"bytes"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// saveState returns the function that restarts the agent without a leader, and with the state of now. That in turn returns the
// function that brings the leader back.
func (h *host) saveState() (restartAlone func() (regainQuorum func())) {
	var old, current bytes.Buffer
	must := func(err error) {
		if err != nil {
			h.t.Fatal(err)
		}
	}
	_, err := h.log.f.Snapshot().WriteTo(&old)
	must(err)
	return func() func() {
		h.end()
		_, err := h.log.f.Snapshot().WriteTo(&current)
		must(err)
		h.log.broken.Store(true)
		h.log.f = fsm.New()
		must(h.log.f.Restore(&old))
		h.launch()
		h.until("the new agent knows its machine", func(*fsm.View) bool { _, err := h.agent.LocalVMs(); return err == nil })
		return func() {
			must(h.log.f.Restore(&current))
			h.log.broken.Store(false)
		}
	}
}

func TestGuestsThatAreNewerThanTheReplicaAreListedAndStopped(t *testing.T) {
	t.Parallel()
	h := one(t)
	restarted := h.run(vm("restarted"))
	h.power("restarted", api.PowerOff)
	h.untilState(restarted, api.InstanceStopped)
	h.run(vm("recreated"))
	restartAlone := h.saveState()
	h.power("restarted", api.PowerOn)
	h.untilState(restarted, api.InstanceRunning)
	h.drop("recreated")
	h.until("the old guest is gone", func(v *fsm.View) bool { return fsm.Instances.Len(v) == 1 })
	ids := map[string]string{"created": h.run(vm("created")), "recreated": h.run(vm("recreated")), "restarted": restarted}
	regainQuorum := restartAlone()

	for _, name := range []string{"created", "recreated", "restarted"} {
		if got := h.local(name); got.Tenant != api.DefaultTenant || got.State != api.InstanceRunning || got.Power != api.PowerOn {
			t.Fatalf("the node lists %+v", got)
		}
		console, err := h.agent.LocalConsole(t.Context(), api.DefaultTenant, name, false)
		if err != nil {
			t.Fatal(err)
		}
		_ = console.Close()
		h.askHere(name, api.PowerOff, name == "created")
		h.untilGuest(ids[name], api.InstanceStopped)
		h.until("its node lists it as stopped", func(*fsm.View) bool { return h.local(name).State == api.InstanceStopped })
	}
	if err := h.agent.AskPower(t.Context(), api.DefaultTenant, "created", api.PowerOn, false); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a start without the VM's definition: got %v", err)
	}

	regainQuorum()
	for name, id := range ids {
		h.until("the cluster has adopted the stop of "+name, func(*fsm.View) bool { return !h.vm(name).On() })
		h.untilState(id, api.InstanceStopped)
	}
}
