package health_test

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// migratablePromise has web on the only node with a newer QEMU.
func migratablePromise() promise {
	const older, newer = "pc-q35-7.2", "pc-q35-10.0"
	install := func(w *world, node string, types ...string) {
		w.reportNode(node, func(r *fsm.NodeReport) { r.MachineTypes = types })
	}
	runAs := func(machine string) func(*world) {
		return func(w *world) {
			i := w.webInstance()
			w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
				State: api.InstanceRunning, MachineType: machine}))
		}
	}
	fixed := func(w *world) {
		w.editWeb(func(vm *api.VM) { vm.MachineVersion = "10.0" })
		runAs(newer)(w)
	}
	return promise{kind: api.KindVM, name: "web", code: api.EventVMNotMigratable,
		setUp: func(w *world) {
			install(w, "node1", older)
			install(w, "node2", newer, older)
			install(w, "node3", older)
			runAs(older)(w)
		},
		faults: []fault{
			{"started before the others joined", runAs(newer), agreeing("may reboot").run("vm restart web").then(runAs(older))},
			{"a fixed version", fixed, byHand("machine_version to 7.2", func(w *world) { install(w, "node1", newer, older) })}}}
}
