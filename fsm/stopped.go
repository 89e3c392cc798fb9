package fsm

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
)

// MigrationSource is the node that a VM would migrate from: its owner, or else the node with the local disks of a stopped VM.
// Empty: there is none.
func MigrationSource(r Reader, vm *api.VM) string {
	if i := Instances.Get(r, vm.ID); i != nil && i.Owner != "" {
		return i.Owner
	}
	if vm.On() || r.ClusterVersion() < VersionUnassignedMigration {
		return ""
	}
	return DiskNode(r, vm)
}

// assignStopped gives a VM without a node to the node of its disks, because only an owner can send them.
func assignStopped(tx *Tx, vm *api.VM, n *api.Node, summary string) *api.Error {
	have := cmp.Or(Instances.Get(tx, vm.ID), &api.Instance{})
	if have.Owner != "" {
		return nil
	}
	decision := api.Decision{Node: n.Name, Summary: summary}
	assigned, err := assignInstance(tx, Assignment{VM: vm.ID, Gen: have.Gen, Node: n.Name, Epoch: n.Epoch, Decision: decision})
	if err != nil {
		return err
	}
	stopped := *assigned
	stopped.State = api.InstanceStopped
	Instances.put(tx, stopped)
	return nil
}

// StoppedObstacle says why a VM that is off cannot leave its node at once; nil: it can,
// since nothing has to be copied.
func StoppedObstacle(r Reader, vm *api.VM) *api.Error {
	if why := notAtRest(r, vm); why != nil {
		return why
	}
	if why := YieldObstacle(r, vm); why != nil {
		return vmConflict(vm, "is off, and %s", why.Message).Do("%s", why.Next)
	}
	return nil
}

// notAtRest says why nobody can send what there is of a VM that is off; nil: its node can.
func notAtRest(r Reader, vm *api.VM) *api.Error {
	key, i := api.Key(vm.Tenant, vm.Name), Instances.Get(r, vm.ID)
	if i == nil || i.Owner == "" {
		i = &api.Instance{Owner: MigrationSource(r, vm), State: api.InstanceStopped}
	}
	if i.Owner == "" {
		return api.Errorf(api.CodeConflict, "is off, and on no node").On(api.KindVM, key).Do("start it: it gets a node then")
	}
	if m := i.Migration; m != nil && m.Off {
		return vmConflict(vm, "migrates from %s to %s already", i.Owner, m.To).Do("wait for task %s, or cancel it", m.Task)
	}
	if i.State != api.InstanceStopped || i.Migration != nil {
		return api.Errorf(api.CodeConflict, "is off, and its guest on %s has not ended yet", i.Owner).On(api.KindVM, key).Do("wait until it is stopped")
	}
	if n := Nodes.Get(r, i.Owner); n == nil || n.Lease != api.NodeLive {
		return api.Errorf(api.CodeConflict, "is off, and its node %s is not live", i.Owner).On(api.KindVM, key).Do("wait until the node is back")
	}
	return nil
}

// moveStopped gives a VM that is off to the node that its migration goes to.
func moveStopped(tx *Tx, in MigrationBegin, have *api.Instance, vm *api.VM, task *api.Task) (*api.Instance, *api.Error) {
	if err := leftBehind(tx, in.Node, in.To, nil, vm); err != nil {
		return nil, err
	}
	decision := api.Decision{Node: in.To, Summary: "was moved there while it was off"}
	if task.Decision != nil {
		decision = *task.Decision
	}
	Instances.put(tx, ownerless(*have, "moves to "+in.To))
	i, err := assignInstance(tx, Assignment{VM: in.VM, Gen: have.Gen, Node: in.To, Epoch: in.ToEpoch, Decision: decision})
	if err != nil {
		return nil, err
	}
	done := *task
	done.Step = "the VM is on " + in.To + ", and off"
	endTask(tx, &done, api.TaskDone)
	Tasks.put(tx, done)
	return i, nil
}

// ownsStopped is the refusal to remove a live node because of a VM that is off; nil: that is
// not what keeps it.
func ownsStopped(tx *Tx, n *api.Node, i *api.Instance) *api.Error {
	vm := first(VMs.By(tx, "id_of", i.Name))
	if vm == nil || vm.On() || n.Lease != api.NodeLive {
		return nil
	}
	if why := MigrationObstacles(tx, vm); len(why) > 0 {
		err := api.Errorf(api.CodeConflict, "owns vm %s, which cannot leave: %s", i.VM, why[0].Message).On(api.KindNode, n.Name).
			Do("%s", why[0].Next)
		err.Objects = why[0].Objects
		return err.Naming(api.KindVM, i.VM)
	}
	return api.Errorf(api.CodeConflict, "owns vm %s, which is off", i.VM).On(api.KindNode, n.Name).
		Do("drain it first, and such VMs leave it: debvisor node drain %s", n.Name).
		Naming(api.KindVM, i.VM)
}
