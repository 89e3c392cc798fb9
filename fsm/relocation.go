package fsm

import (
	"github.com/debvisor/debvisor/api"
)

// A VM is misplaced while its node runs another hypervisor than it asks for. It counts as stopped there, whatever its power, so an
// ordinary offline migration takes it to a node that can run it.

// Misplaced says why a VM cannot run on its node; empty: it can, or it has no node.
func Misplaced(r Reader, vm *api.VM) string {
	i := Instances.Get(r, vm.ID)
	if i == nil || i.Owner == "" {
		return ""
	}
	if n := Nodes.Get(r, i.Owner); lacksHypervisor(r, n, vm) {
		return wrongHypervisor(n, vm).Message
	}
	return ""
}

// lacksHypervisor is false for a node that has not said what it runs.
func lacksHypervisor(r Reader, n *api.Node, vm *api.VM) bool {
	return n != nil && n.Hypervisor.Acceleration != "" && !NodeRuns(r, n, vm)
}

// Runnable returns the VM, or a copy with the power off if it is misplaced. vm may be nil.
func Runnable(r Reader, vm *api.VM) *api.VM {
	if vm == nil || !vm.On() || Misplaced(r, vm) == "" {
		return vm
	}
	off := *vm
	off.Power = api.PowerOff
	return &off
}

// migrationOf is the unfinished migration task of a VM; nil: it has none.
func migrationOf(r Reader, vm *api.VM) *api.Task {
	for t := range Tasks.By(r, "object", api.KindVM+"/"+keyOf(&vm.Meta)) {
		if t.Verb == api.TaskMigrate && !t.Ended() {
			return t
		}
	}
	return nil
}

// Relocation is the task that takes a misplaced VM to a node with its hypervisor; nil: there is none.
func Relocation(r Reader, vm *api.VM) *api.Task {
	if Misplaced(r, vm) == "" {
		return nil
	}
	return migrationOf(r, vm)
}

// relocateVMs runs after a user's entry. It submits the migration of each VM that got another hypervisor, and of each that should
// run but is misplaced. Only the change of the hypervisor is refused if the VM cannot migrate.
func relocateVMs(tx *Tx) *api.Error {
	if tx.ClusterVersion() < VersionHypervisors {
		return nil
	}
	for _, c := range tx.changes {
		before, vm := sides[api.VM](c)
		if vm == nil {
			continue
		}
		changed := before != nil && before.ID == vm.ID && before.HypervisorType() != vm.HypervisorType()
		if !changed && !vm.On() {
			continue
		}
		from := relocationSource(tx, vm)
		if from == nil {
			continue
		}
		submit := func(tx *Tx) *api.Error { return submitRelocation(tx, vm, from) }
		if !changed && tx.trial(submit) != nil {
			continue
		}
		if err := submit(tx); err != nil {
			return err
		}
	}
	return nil
}

// relocationSource is the node with another hypervisor that has a VM or its local disks; nil: no migration is needed or possible.
func relocationSource(r Reader, vm *api.VM) *api.Node {
	var from *api.Node
	i := Instances.Get(r, vm.ID)
	if i != nil && i.Owner != "" {
		from = Nodes.Get(r, i.Owner)
	} else {
		from = nodeOfDisks(r, vm)
	}
	if !lacksHypervisor(r, from, vm) || i.Executing() || migrationOf(r, vm) != nil || !AnyNodeRuns(r, vm) {
		return nil
	}
	return from
}

func nodeOfDisks(r Reader, vm *api.VM) *api.Node {
	for _, v := range LocalVolumes(r, vm) {
		for stored := range Replicas.By(r, "of_id", v.ID) {
			if !stored.Delete && stored.From == "" {
				return Nodes.Get(r, stored.Node)
			}
		}
	}
	return nil
}

// submitRelocation first gives a VM without a node to the node of its disks, because only an owner can send them.
func submitRelocation(tx *Tx, vm *api.VM, from *api.Node) *api.Error {
	if from.Lease != api.NodeLive {
		return vmConflict(vm, "cannot move to another hypervisor while its node %s is unreachable", from.Name).
			Do("wait for the node, or restore a backup with --hypervisor %s", vm.HypervisorType()).
			Unless("hypervisor", "wait for the node, or restore a backup to the other hypervisor")
	}
	if err := assignStopped(tx, vm, from, from.Name+" has the VM's disks, and sends them to a node with its hypervisor"); err != nil {
		return err
	}
	_, err := submitTask(tx, TaskSubmit{Name: vm.RelocationTask(), Verb: api.TaskMigrate, Kind: api.KindVM, Object: keyOf(&vm.Meta),
		Args: encodeArgs(api.MigrateArgs{CopyStorage: true})})
	return err
}
