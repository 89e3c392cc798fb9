package recovery

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// neverSent counts the VMs that have joined a plan since the newest point of a target, and names that target.
func neverSent(view *fsm.View, plan *api.RecoveryPlan, rep *api.Replication) (count int, region string) {
	if !rep.Active() {
		return 0, ""
	}
	vms := candidates(view, plan)
	for _, t := range rep.Targets {
		sent := func(vm *api.VM) bool { // the row of a transfer is created by the VM's first round
			transfer := fsm.Transfers.Get(view, vm.ID+"."+t.Region)
			return transfer != nil && transfer.Created <= t.Covers
		}
		if t.Point == nil || !slices.ContainsFunc(vms, func(vm *api.VM) bool { return !sent(vm) }) {
			continue
		}
		if unsent := slices.DeleteFunc(fsm.CoveredVMs(view, plan), sent); len(unsent) > 0 {
			return len(unsent), t.Region
		}
	}
	return 0, ""
}

// candidates includes all covered VMs. It spares a plan without a selector the search through its tenant.
func candidates(view *fsm.View, plan *api.RecoveryPlan) (vms []*api.VM) {
	if len(plan.Selector) > 0 {
		return fsm.CoveredVMs(view, plan)
	}
	for _, name := range plan.VMs {
		if vm := fsm.VMs.Get(view, api.Key(plan.Tenant, name)); vm != nil {
			vms = append(vms, vm)
		}
	}
	return vms
}
