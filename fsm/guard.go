package fsm

import (
	"github.com/debvisor/debvisor/api"
)

// NextGuard is the guard with which the VM's next guest on this node must start. A node that loses its watchdog does not take
// the lease from a VM that has it. Storage fencing begins later, with OpenInstance.
func NextGuard(n *api.Node, vm *api.VM, i *api.Instance) string {
	switch {
	case n.Guard(vm.HA) == api.HALease:
		return api.HALease
	case i.Guard == api.HALease && vm.HA != api.HALease:
		return ""
	}
	return i.Guard
}

// InstanceGuard is the body of instance.guard.
type InstanceGuard struct {
	VM    string `json:"vm"` // the VM's ID
	Gen   uint64 `json:"gen"`
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`

	VMRevision   uint64 `json:"vm_revision"`
	NodeRevision uint64 `json:"node_revision"`
}

// GuardInstance gives an instance its NextGuard. The owner proposes it while it has no guest, and starts none as long as NextGuard
// differs. Only a new revision of the VM or the node can end that wait, so a late proposal never meets a running guest.
var GuardInstance = transition("instance.guard", Instances, func(tx *Tx, in InstanceGuard) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	node := Nodes.Get(tx, in.Node)
	if vm == nil || vm.Modified != in.VMRevision || node.Modified != in.NodeRevision || have.Migration != nil {
		return nil, api.Errorf(api.CodeConflict, "the VM or its node was changed in the meantime").On(api.KindInstance, in.VM)
	}
	i := *have
	i.Guard = NextGuard(node, vm, have)
	if i.Guard == have.Guard {
		return have, nil
	}
	i.OwnerEpoch = in.Epoch
	i.Holders = nil
	return Instances.put(tx, i), nil
}).forAgents().from(VersionGuardAtStart)
