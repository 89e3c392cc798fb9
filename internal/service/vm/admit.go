package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func admit(c service.Caller, _ *fsm.View, before, after api.Object) error {
	vm := after.(*api.VM)
	was, _ := before.(*api.VM)
	if err := admitWeight(c, was, vm); err != nil {
		return err
	}
	return admitSchedule(c, was, vm)
}

// admitWeight keeps a tenant from taking CPU time from the others.
func admitWeight(c service.Caller, was, vm *api.VM) error {
	restored := was == nil && vm.ID != ""
	if vm.CPUWeight <= api.CPUWeightDefault || restored || was != nil && vm.CPUWeight <= was.CPUWeight {
		return nil
	}
	if !c.Decide(authz.Update, api.KindNode, &api.Meta{}).Allowed {
		return api.Errorf(api.CodeForbidden, "a CPU weight above %d needs the permission to update nodes", api.CPUWeightDefault).
			At("cpu_weight").Do("lower the weight of your other VMs, or ask an administrator")
	}
	return nil
}

// admitSchedule treats a new snapshot schedule like the snapshots that it takes and deletes.
func admitSchedule(c service.Caller, was, vm *api.VM) error {
	exists := was != nil
	switch {
	case vm.Snapshots == nil:
		return nil
	case exists && was.Snapshots != nil && *was.Snapshots == *vm.Snapshots:
		return nil
	case !exists && vm.ID != "": // a restored VM keeps its schedule
		return nil
	}
	err := service.CheckTargets(c, service.Target{Verb: authz.Snapshot, Kind: api.KindVM, Object: &vm.Meta, Mode: service.Unattended})
	if err != nil {
		return api.AsError(err).At("snapshots").Do("leave the schedule as it is, or ask an administrator")
	}
	return nil
}
