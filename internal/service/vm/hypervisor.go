package vm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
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
				if fsm.CaptureObstacle(plan.After, vm) != nil && caller.Sees(api.KindVM, api.Key(tenant, vm.Name)) {
					noteUnprotected(plan, vm)
				}
			}
		}
	}
}

func addNote(plan *service.Plan, format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(plan.Notes, note) {
		plan.Notes = append(plan.Notes, note)
	}
}

func noteHypervisor(plan *service.Plan, was, vm *api.VM) {
	title := api.HypervisorTitle(vm.HypervisorType())
	changed := cmp.Or(was, &api.VM{}).HypervisorType() != vm.HypervisorType()
	if changed && vm.DefaultHypervisor != "" {
		addNote(plan, "vm %s runs on %s, and stays there until you set its hypervisor", vm.Name, title)
	}
	if changed && !fsm.AnyNodeRuns(plan.After, vm) {
		addNote(plan, api.PlanWarning+"vm %s cannot start, because no reachable node can run it on %s", vm.Name, title)
	}
	if changed && vm.Firmware == "uefi" && !vm.Supports(api.CapUEFIVariables) {
		addNote(plan, api.PlanWarning+"vm %s has no UEFI boot entries on %s, so its disk needs the loader EFI/BOOT/BOOTX64.EFI", vm.Name, title)
	}
	if fsm.Relocation(plan.After, vm) != nil {
		addNote(plan, "vm %s migrates offline to a %s node; local disks to copy: %d", vm.Name, title, len(fsm.LocalVolumes(plan.After, vm)))
	}
	if was == nil || !changed && was.Paravirtual() == vm.Paravirtual() {
		return
	}
	for _, change := range deviceChanges(was, vm) {
		addNote(plan, "vm %s: %s", vm.Name, change)
	}
	addNote(plan, api.PlanWarning+"vm %s sees other devices on %s: its guest needs their drivers, and must find disks by UUID or "+
		"label and interfaces by MAC", vm.Name, title)
}

// noteUnprotected warns of schedules that fail while the VM runs.
func noteUnprotected(plan *service.Plan, vm *api.VM) {
	obstacle := fsm.CaptureObstacle(plan.After, vm)
	if obstacle == nil || !vm.On() {
		return
	}
	var failing []string
	if len(fsm.NewPolicyIndex(plan.After).Covering(fsm.Selectable(plan.After, vm))) > 0 {
		failing = append(failing, "backups")
	}
	if vm.Snapshots != nil {
		failing = append(failing, "snapshots")
	}
	if fsm.ReplicationOf(plan.After, vm.ID) != nil {
		failing = append(failing, "recovery points")
	}
	if len(failing) > 0 {
		addNote(plan, api.PlanWarning+"vm %s gets no scheduled %s while it runs: %s; %s", vm.Name, strings.Join(failing, " or "),
			obstacle.Message, obstacle.Next)
	}
}
