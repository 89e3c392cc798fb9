package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// RebuildVM is vm.put of a VM whose boot disk names an image and a size. That disk gets a new volume, and its guest a first boot.
// The former volume goes to the trash, from where vm.revert brings it back.
var RebuildVM = effect("vm.rebuild", func(tx *Tx, vm api.VM) *api.Error {
	key := keyOf(&vm.Meta)
	have := VMs.Get(tx, key)
	if have == nil || have.Modified != vm.Modified {
		return VMs.base.conflict(key, VMs.base.revision(tx, key), vm.Modified)
	}
	if err := rebuildVM(tx, have, vm); err != nil {
		return err.OnMissing(api.KindVM, key)
	}
	return nil
}).forUsers().from(Version7)

func rebuildVM(tx *Tx, have *api.VM, vm api.VM) *api.Error {
	vm.ID, vm.Disks = have.ID, slices.Clone(vm.Disks)
	was, d := have.BootDisk(), vm.BootDisk()
	if was == nil || d == nil || d.Name != was.Name || d.Image == "" {
		return api.Invalid("disks", "the boot disk must stay, and name an image")
	}
	old := Volumes.Get(tx, api.Key(vm.Tenant, was.Volume))
	if err := checkRebuildable(tx, have, old, d.Image); err != nil {
		return err
	}
	planned := RestoredVolume{Own: true, Replaces: old.ID, FromImage: true, Volume: api.Volume{Name: vm.Name + "-" + d.Name,
		Pool: old.Pool, Format: old.Format, Image: d.Image, SizeBytes: d.SizeBytes, RestoredFrom: lineage(old)}}
	if !trashing(tx) || old.Protected || dependent(tx, old) != nil || heldSnapshotOn(tx, old) != nil {
		planned.KeepAs = asideName(tx, old)
	}
	if old.Name != planned.Volume.Name { // a separate volume stays as it is
		markReplaced(tx, have, old)
	}
	shared := slices.DeleteFunc(disksSeenByAll(tx, have), func(id string) bool { return id != old.ID })
	descent := diskBefore(tx, &vm, planned)
	v, err := replaceVolume(tx, &vm, planned)
	if err != nil {
		return err
	}
	descent.restartIn(tx, v, planned)
	d.Volume = v.Name
	if was.Volume != v.Name {
		d.Pool = v.Pool
	}
	if err := putRestoredVM(tx, vm, have); err != nil {
		return err
	}
	stored := VMs.Get(tx, keyOf(&vm.Meta))
	setSeedID(tx, stored, tx.NewID("seed", vm.ID))
	expectFirstBoot(tx, stored)
	renewGeneration(tx, stored)
	if i := Instances.Get(tx, vm.ID); i.Owner != "" && (have.On() || i.Executing()) {
		replaceGuest(tx, have, "it is being rebuilt")
		return leaveOpen(tx, vm.ID, shared, nil)
	}
	return nil
}

func checkRebuildable(tx *Tx, vm *api.VM, old *api.Volume, imageName string) *api.Error {
	image := ImageFor(tx, vm.Tenant, imageName)
	switch {
	case image == nil:
		return missing("image", api.KindImage, imageName)
	case vm.Protected:
		return protectedError(api.KindVM, &vm.Meta)
	case vm.Boot != nil:
		return vmConflict(vm, "boots a kernel directly, and not from its disk").Do("remove that setting first")
	case old.Image != imageName && FirmwareCopies.Get(tx, FirmwareKey(vm)) != nil &&
		FirmwareCopies.Get(tx, FirmwareKey(TemplateFirmware(image.Tenant, image.ID))) != nil:
		return vmConflict(vm, "would lose its UEFI variables, because image %s needs its own", imageName).Do("create a new VM from that image")
	}
	for _, check := range []func(*Tx, *api.VM) *api.Error{busy, disksAwaited} {
		if err := check(tx, vm); err != nil {
			return err
		}
	}
	if i := Instances.Get(tx, vm.ID); i != nil && i.Migration != nil {
		return vmConflict(vm, "is migrating").Do("wait until it has arrived")
	}
	if err := disksComplete(tx, vm, nil); err != nil {
		return err
	}
	if err := StartRefusal(tx, vm); err != nil {
		return err
	}
	return checkHostReachable(tx, vm)
}

// replaceGuest makes the node of a VM shut its guest down before it starts the next one.
func replaceGuest(tx *Tx, vm *api.VM, reason string) {
	have := Instances.Get(tx, vm.ID)
	i := *have
	i.Gen += 2 // its node shuts down a guest of an older generation first
	i.State = api.InstanceAssigned
	i.Reason = reason
	i.Addresses = nil
	i.GivenUp = nil
	i.Pause = nil
	i.Resuming = false
	i.Sleeping = false
	i.Shutdown = &api.ShutdownOptions{Grace: vm.OwnShutdownTimeout(have)}
	Instances.put(tx, i)
}

// returnToBootDisk gives a VM the instance-id under which its returning boot disk was set up, so that cloud-init repeats nothing.
func returnToBootDisk(tx *Tx, vm *api.VM, v *api.Volume) {
	if boot := vm.BootDisk(); v.SetAside.SeedID != "" && v.SetAside.VMID == vm.ID && boot != nil && boot.Volume == v.Name {
		setSeedID(tx, vm, v.SetAside.SeedID)
	}
}
