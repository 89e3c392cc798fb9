package vm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// hypervisorNotes says which hypervisor each VM of a plan gets, and what that changes for its guest and its protection.
func hypervisorNotes(caller service.Caller, plan *service.Plan) {
	for _, c := range plan.Changes {
		switch c.Kind {
		case api.KindVM:
			if vm := fsm.VMs.Get(plan.After, c.Key); vm != nil {
				noteHypervisor(plan, fsm.VMs.Get(plan.Before, c.Key), vm)
				noteUnprotected(plan, vm)
			}
		case api.KindBackupPolicy, api.KindRecoveryPlan:
			tenant, _ := api.SplitKey(c.Key)
			for vm := range fsm.VMs.Prefix(plan.After, tenant+"/") {
				added := len(failingSchedules(plan.After, vm)) > len(failingSchedules(plan.Before, vm))
				if added && caller.Sees(api.KindVM, api.Key(tenant, vm.Name)) {
					noteUnprotected(plan, vm)
				}
			}
		}
	}
}

func warnOfHypervisor(plan *service.Plan, vm *api.VM, format string, args ...any) {
	plan.Add(plannote.Warning("hypervisor", format, args...).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
}

func noteHypervisor(plan *service.Plan, was, vm *api.VM) {
	note := func(format string, args ...any) {
		plan.Add(plannote.Info(plannote.GuestHardware, format, args...).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
	title := api.HypervisorTitle(vm.HypervisorType())
	changed := cmp.Or(was, &api.VM{}).HypervisorType() != vm.HypervisorType()
	if changed && vm.DefaultHypervisor != "" {
		note("vm %s runs on %s, and stays there until you set its hypervisor", vm.Name, title)
	}
	if changed && !fsm.AnyNodeRuns(plan.After, vm) {
		warnOfHypervisor(plan, vm, "vm %s cannot start, because no reachable node can run it on %s; add one, or change the "+
			"VM's hypervisor", vm.Name, title)
	}
	if changed && vm.Firmware == "uefi" && !vm.Supports(api.CapUEFIVariables) {
		warnOfHypervisor(plan, vm, "vm %s has no UEFI boot entries on %s, so its disk needs the loader EFI/BOOT/BOOTX64.EFI", vm.Name, title)
	}
	unplaced := func(p api.PlannedPlacement) bool { return p.VM == api.Key(vm.Tenant, vm.Name) && p.Decision.Node == "" }
	switch moves := fsm.Relocation(plan.After, vm) != nil; {
	case moves && slices.ContainsFunc(plan.Placements, unplaced):
		warnOfHypervisor(plan, vm, "vm %s cannot move or start until a %s node can take it", vm.Name, title)
	case moves:
		note("vm %s migrates offline to a %s node; local disks to copy: %d", vm.Name, title, len(fsm.LocalVolumes(plan.After, vm)))
	}
	if was == nil || !changed && was.Paravirtual() == vm.Paravirtual() {
		return
	}
	for _, change := range deviceChanges(was, vm) {
		note("vm %s: %s", vm.Name, change)
	}
	warnOfHypervisor(plan, vm, "vm %s sees other devices on %s: its guest needs their drivers, and must find disks by UUID or "+
		"label and interfaces by MAC", vm.Name, title)
}

// noteUnprotected warns of schedules that fail while the VM runs.
func noteUnprotected(plan *service.Plan, vm *api.VM) {
	if failing := failingSchedules(plan.After, vm); len(failing) > 0 {
		obstacle := fsm.CaptureObstacle(plan.After, vm)
		warnOfHypervisor(plan, vm, "vm %s gets no scheduled %s while it runs: %s; %s", vm.Name, strings.Join(failing, " or "),
			obstacle.Message, obstacle.Next)
	}
}

func failingSchedules(view *fsm.View, vm *api.VM) (failing []string) {
	if !vm.On() || fsm.CaptureObstacle(view, vm) == nil {
		return nil
	}
	if len(fsm.NewPolicyIndex(view).Covering(fsm.Selectable(view, vm))) > 0 {
		failing = append(failing, "backups")
	}
	if vm.Snapshots != nil {
		failing = append(failing, "snapshots")
	}
	if fsm.ReplicationOf(view, vm.ID) != nil {
		failing = append(failing, "recovery points")
	}
	return failing
}
