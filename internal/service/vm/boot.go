package vm

import (
	"cmp"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// bootIOPSMin is the limit below which a guest usually times out while it boots.
const bootIOPSMin = 10

// noteBootChanges warns of edits after which an installed system may not boot.
func noteBootChanges(plan *service.Plan) {
	for _, c := range plan.Changes {
		was := fsm.VMs.Get(plan.Before, c.Key)
		vm := fsm.VMs.Get(plan.After, c.Key)
		if c.Kind != api.KindVM || was == nil || vm == nil || was.ID != vm.ID || was.BootDisk() == nil || vm.Boot != nil {
			continue
		}
		i := fsm.Instances.Get(plan.Before, vm.ID)
		if i == nil || i.Gen == 0 || firstVolume(plan.Before, was) != firstVolume(plan.After, vm) && len(vm.Disks) >= len(was.Disks) {
			continue // nothing is installed yet, or other disks come with the new settings
		}
		for _, why := range bootChanges(was, vm) {
			plan.Add(plannote.Warning("unbootable", "vm %s may no longer boot: %s", vm.Name, why).On(c.Kind, c.Key))
		}
	}
}

func bootChanges(was, vm *api.VM) (reasons []string) {
	changes := func(what, from, to, why string) {
		if from != to {
			reasons = append(reasons, fmt.Sprintf("its %s changes from %s to %s, %s", what, from, to, why))
		}
	}
	changes("firmware", cmp.Or(was.Firmware, "bios"), cmp.Or(vm.Firmware, "bios"), "and the guest needs a boot loader for that")
	if vm.SecureBoot == api.On {
		changes("Secure Boot", cmp.Or(was.SecureBoot, api.Off), api.On, "which accepts only signed boot loaders and kernels")
	}
	const driver = "and the guest needs the driver at boot"
	before := was.BootDisk()
	disk := vm.BootDisk()
	if disk == nil {
		return append(reasons, "it has no disk to boot from")
	}
	if disk.Volume != before.Volume && disk.Name != before.Name {
		return append(reasons, "it boots from disk "+disk.Name+" instead of "+before.Name)
	}
	changes("boot disk's bus", cmp.Or(before.Bus, "virtio"), cmp.Or(disk.Bus, "virtio"), driver)
	if disk.Bus == "scsi" && before.Bus == "scsi" {
		changes("SCSI controller", cmp.Or(was.SCSIController, api.SCSIVirtio), cmp.Or(vm.SCSIController, api.SCSIVirtio), driver)
	}
	if disk.ReadOnly && !before.ReadOnly {
		reasons = append(reasons, "its boot disk becomes read-only")
	}
	if throttled(disk) && !throttled(before) {
		reasons = append(reasons, fmt.Sprintf("its boot disk is limited to fewer than %d requests a second", bootIOPSMin))
	}
	return reasons
}

func throttled(d *api.Disk) bool {
	tooLow := func(limit int64) bool { return limit > 0 && limit < bootIOPSMin }
	return tooLow(d.ReadIOPSMax) || tooLow(d.WriteIOPSMax)
}

// noteFirstBoot warns if a new VM was given commands for its first boot, and boots a volume that was used before, or a clone of one.
func noteFirstBoot(plan *service.Plan, vm *api.VM) {
	text := vm.FirstBootWarning()
	if text == "" || vm.BootDisk() == nil {
		return
	}
	disk := vm.BootDisk()
	note := plannote.Warning("first_boot", "%s", text).On(api.KindVM, api.Key(vm.Tenant, vm.Name))
	if disk.Source != "" {
		for source := range fsm.VMs.By(plan.Before, "volume", api.Key(vm.Tenant, disk.Source)) {
			if !source.HasBooted(fsm.Instances.Get(plan.Before, source.ID)) {
				return
			}
		}
		plan.Add(note)
	} else if existing := fsm.Volumes.Get(plan.Before, api.Key(vm.Tenant, disk.Volume)); existing != nil {
		for range fsm.Replicas.By(plan.Before, "of_id", existing.ID) { // otherwise it was only declared
			plan.Add(note)
			break
		}
	}
}
