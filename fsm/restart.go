package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// givenUp is what is known of a guest's failures once a node has said of the
// revision whether it gives it up; 0: it does not.
func givenUp(have *api.GivenUp, node string, revision uint64) *api.GivenUp {
	switch {
	case revision == 0 && have == nil, revision == 0 && !slices.Contains(have.Nodes, node):
		return have
	case revision == 0:
		return nil // it runs where it was given up
	case have == nil || have.Revision != revision:
		return &api.GivenUp{Revision: revision, Nodes: []string{node}}
	case slices.Contains(have.Nodes, node):
		return have
	}
	return &api.GivenUp{Revision: revision, Nodes: append(slices.Clone(have.Nodes), node)}
}

// YieldObstacle says why a VM cannot be started elsewhere as it is, without its node's
// help; nil: it can.
func YieldObstacle(r Reader, vm *api.VM) *api.Error {
	if err := storageObstacle(r, vm); err != nil {
		return err
	}
	if kept := vm.HostState(); kept != "" {
		return api.Errorf(api.CodeConflict, "it would start without %s, which its node keeps", kept).
			Do("migrate it, and they go along: debvisor vm migrate %s", vm.Name)
	}
	return nil
}

// FailoverObstacle is YieldObstacle for a move that, like a failover, relies on the cluster's copy of the firmware state.
func FailoverObstacle(r Reader, vm *api.VM) *api.Error {
	if FirmwareUnsaved(r, vm) == "" {
		return storageObstacle(r, vm)
	}
	return YieldObstacle(r, vm)
}

// RestartMoveObstacle says why another node cannot try a VM that has exhausted its restart policy; nil: it can.
func RestartMoveObstacle(r Reader, vm *api.VM) *api.Error {
	if r.ClusterVersion() < VersionRestartWithFirmware {
		return YieldObstacle(r, vm)
	}
	return FailoverObstacle(r, vm)
}

func storageObstacle(r Reader, vm *api.VM) *api.Error {
	if n := len(snapshotsOf(r, vm.ID)); n > 0 {
		return api.Errorf(api.CodeConflict, "it has snapshots (%d), which stay with its node's hypervisor", n).
			Do("delete them first: debvisor vm snapshot list %s", vm.Name)
	}
	for _, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil {
			continue
		}
		if pool := Pools.Get(r, v.Pool); pool == nil || !pool.SeenByAll() {
			return api.Errorf(api.CodeConflict, "its volume %s lies on this node only", v.Name).
				Do("move it to a pool that all nodes see: debvisor volume move %s --pool POOL; or take the VM along as files: debvisor vm export %s", v.Name, vm.Name)
		}
	}
	return nil
}

// InstanceYield is the body of instance.yield.
type InstanceYield struct {
	VM       string `json:"vm"` // the VM's ID
	Gen      uint64 `json:"gen"`
	Node     string `json:"node"`
	Epoch    uint64 `json:"epoch"`
	Revision uint64 `json:"revision"` // of the VM that it gave up
}

// YieldInstance takes a VM that is off from its owner, or has another node try one whose
// guest ended too often there. The owner has said before that it gives up that revision, and starts no
// guest of it: an edit since then, which may have started one, refuses this.
var YieldInstance = transition("instance.yield", Instances, func(tx *Tx, in InstanceYield) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm != nil && !Runnable(tx, vm).On() && in.Revision == vm.Modified {
		if err := StoppedObstacle(tx, vm); err != nil {
			return nil, err.On(api.KindInstance, in.VM)
		}
		i := ownerless(*have, tx.worded("it is off, and "+in.Node+" has let go of it", "stopped, and released by "+in.Node))
		i.State = api.InstanceStopped
		return Instances.put(tx, i), nil
	}
	if vm == nil || in.Revision != vm.Modified || !have.GivenUp.On(vm, in.Node) {
		return nil, api.Errorf(api.CodeConflict, "was not given up by %s as it is now", in.Node).On(api.KindInstance, in.VM)
	}
	if have.Migration != nil {
		return nil, api.Errorf(api.CodeConflict, "migrates to %s", have.Migration.To).On(api.KindInstance, in.VM)
	}
	if err := RestartMoveObstacle(tx, vm); err != nil {
		return nil, err.On(api.KindInstance, in.VM)
	}
	return Instances.put(tx, ownerless(*have, "given up by "+in.Node+": "+have.Reason)), nil
}).forAgents()

// groupOf is the key under which the VMs of a group are found.
func groupOf(vm *api.VM) []string {
	if vm.Group == "" {
		return nil
	}
	return []string{api.Key(vm.Tenant, vm.Group)}
}
