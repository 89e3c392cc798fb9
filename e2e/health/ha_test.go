package health_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// rebootNode2 brings the node back with a fencing class, and places web there again.
func rebootNode2(class string) func(*world) {
	return func(w *world) {
		w.classes = map[string]string{"node2": class}
		w.loseNode2()
		w.register("node2")
		i := w.webInstance()
		w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: "node2", Epoch: w.epoch("node2")}))
		w.reportVM(web, api.InstanceRunning, "")
	}
}

// protectWeb gives web HA. As in the real simulation, it survives only with fencing, and with a standby for its local disks.
func protectWeb(w *world) {
	w.editWeb(func(vm *api.VM) { vm.HA = api.HALease })
	rebootNode2(api.HostClassB)(w)
	w.noFailover = func(i *api.Instance) string {
		switch vm := fsm.VMs.Get(w.view(), i.VM); {
		case i.Guard == "":
			return "it has no fencing"
		case len(vm.Disks) > 0 && vm.Standby == nil:
			return "its disks are local"
		}
		return ""
	}
}

// guardWeb plays the agent between two runs of the guest.
func guardWeb(w *world) {
	i := w.webInstance()
	w.do(fsm.GuardInstance.Entry(fsm.InstanceGuard{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
		VMRevision: fsm.VMs.Get(w.view(), web).Modified, NodeRevision: fsm.Nodes.Get(w.view(), i.Owner).Modified}))
}

func TestAVMThatIsAboutToBeProtectedIsNotToldToRestart(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	protectWeb(w)
	w.editWeb(func(vm *api.VM) { vm.HA = api.HANone })
	rebootNode2(api.HostClassB)(w)
	report := func() {
		i := w.webInstance()
		w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
			State: api.InstanceRunning, SpecRevision: fsm.VMs.Get(w.view(), web).Modified}))
	}
	report()
	w.editWeb(func(vm *api.VM) { vm.HA = api.HALease })
	if c := haPromise().current(w); c.State != api.ConditionUnknown {
		t.Errorf("before its node has seen the change: got %+v", c)
	}
	report()
	if c := haPromise().current(w); c.State != api.ConditionFailing {
		t.Errorf("after its node has failed to protect it: got %+v", c)
	}
}

func haPromise() promise {
	addStandby := run("vm set web --standby-rpo 1m").then(func(w *world) {
		w.placeStandby()
		w.fillStandby()
		w.loops = append(w.loops, func() { w.standbyRound("") })
	})
	return promise{kind: api.KindVM, name: "web", code: api.EventHANotReady, setUp: protectWeb, faults: []fault{
		disarmed("a new switch"),
		{"a voter is down", silence("node3").cause, byHand("Start the voters", reconnect)},
		{"local disks", (*world).addDiskToWeb, addStandby},
		{"local disks and no watchdog", func(w *world) {
			w.addDiskToWeb()
			rebootNode2(api.HostClassD)(w)
		}, byHand("watchdog", rebootNode2(api.HostClassB)).next(addStandby)},
		{"HA was enabled while it ran", func(w *world) {
			w.editWeb(func(vm *api.VM) { vm.HA = api.HANone })
			rebootNode2(api.HostClassB)(w)
			w.editWeb(func(vm *api.VM) { vm.HA = api.HALease })
		}, agreeing("may reboot").run("vm restart web").then(forTask(api.TaskRestart, guardWeb))},
		{"unsaved TPM state", func(w *world) { w.saveTPM("the keys are locked") }, byHand("unlocked", func(w *world) { w.saveTPM("") })},
		{"ISO on one node", (*world).insertISO, byHand("Free space", func(w *world) { w.storeISO("node1") })},
		{"no room", func(w *world) { w.noFailover = func(*api.Instance) string { return "no node has enough memory" } },
			byHand("Free capacity", func(w *world) { w.noFailover = nil })},
	}}
}
