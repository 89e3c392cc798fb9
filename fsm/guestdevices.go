package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

func noNewDisks(api.Disk) bool { return false }

// volumeOfDisk is the volume with that name in the VM's tenant, or else an empty one.
func volumeOfDisk(r Reader, vm *api.VM, name string) *api.Volume {
	return cmp.Or(Volumes.Get(r, api.Key(vm.Tenant, name)), &api.Volume{})
}

// findKeptDisks finds the position of each disk of a VM among the kept ones, by the origin of its data and then by name; -1: it has none.
func findKeptDisks(r Reader, vm *api.VM, kept []api.KeptDisk) []int {
	found := slices.Repeat([]int{-1}, len(vm.Disks))
	match := func(ofDisk func(api.Disk) string, ofKept func(api.KeptDisk) string) {
		for n, d := range vm.Disks {
			if found[n] >= 0 {
				continue
			}
			key := ofDisk(d)
			at := slices.IndexFunc(kept, func(k api.KeptDisk) bool { return key != "" && ofKept(k) == key })
			if !slices.Contains(found, at) {
				found[n] = at
			}
		}
	}
	volumeID := func(k api.KeptDisk) string { return k.VolumeID }
	match(func(d api.Disk) string { return volumeOfDisk(r, vm, d.Volume).ID }, volumeID)
	match(func(d api.Disk) string { return volumeOfDisk(r, vm, d.Volume).RestoredFrom }, volumeID)
	match(func(d api.Disk) string { return clonedFrom(r, vm, d) }, volumeID)
	match(func(d api.Disk) string { return d.Name }, func(k api.KeptDisk) string { return k.Name })
	return found
}

// clonedFrom is the ID of the volume that a disk is a clone of, unless the VM has that volume too.
func clonedFrom(r Reader, vm *api.VM, d api.Disk) string {
	if d.Source == "" || hasVolume(vm, d.Source) {
		return ""
	}
	return volumeOfDisk(r, vm, d.Source).ID
}

// fitDisks makes hardware list the disks of a VM, in their order and under their names. An unknown disk gets a serial number if
// isNew says so. replaced is true if a disk or its name has another volume now, which is not blank. The list ends with detached
// disks and former names, so that a replacement in several steps is noticed.
func fitDisks(tx *Tx, vm *api.VM, h api.GuestHardware, isNew func(api.Disk) bool) (fitted api.GuestHardware, replaced bool) {
	found := findKeptDisks(tx, vm, h.Disks)
	former := map[string]string{}
	var disks, formerNames []api.KeptDisk
	for n, d := range vm.Disks {
		v := volumeOfDisk(tx, vm, d.Volume)
		disk := api.KeptDisk{Name: d.Name, VolumeID: v.ID}
		blank := v.Created == tx.Index && v.Image == "" && v.Source == "" && !v.Restored()
		if found[n] >= 0 && !blank {
			replaced = replaced || h.Disks[found[n]].VolumeID != v.ID || takesName(disk, h.Disks, found)
		}
		if found[n] >= 0 && !isFormerName(h.Disks, found[n]) {
			was := h.Disks[found[n]]
			disk.Serial = was.Serial
			former[d.Name] = was.Name
			formerNames = append(formerNames, api.KeptDisk{Name: was.Name, VolumeID: v.ID})
		} else if vm.Supports(api.CapDeviceIdentity) && isNew(d) {
			disk.Serial = freeSerial(vm, d.Name, slices.Concat(h.Disks, disks))
		}
		disks = append(disks, disk)
	}
	for at, detached := range slices.Concat(h.Disks, formerNames) {
		if at < len(h.Disks) && isFormerName(h.Disks, at) {
			detached.VolumeID = currentVolumeID(detached.VolumeID, h.Disks, disks, found)
		}
		_, nameInUse := vm.Disk(detached.Name)
		if !nameInUse && !slices.Contains(found, at) && len(disks) < api.KeptDisksMax {
			disks = append(disks, detached)
		}
	}
	h.Disks = disks
	h.Layout = renameDevices(h.Layout, api.LayoutDisk, former)
	return h, replaced
}

// isFormerName reports whether an entry only remembers the name that a disk earlier in the list had before a rename.
func isFormerName(kept []api.KeptDisk, at int) bool {
	id := kept[at].VolumeID
	return id != "" && slices.ContainsFunc(kept[:at], func(k api.KeptDisk) bool { return k.VolumeID == id })
}

// takesName reports whether a disk has the name under which another volume was attached earlier.
func takesName(disk api.KeptDisk, kept []api.KeptDisk, found []int) bool {
	for at, k := range kept {
		if k.Name == disk.Name && k.VolumeID != disk.VolumeID && !slices.Contains(found, at) {
			return true
		}
	}
	return false
}

// currentVolumeID is the volume that the kept disk with a volume has now, e.g. after a promotion.
func currentVolumeID(volumeID string, kept, now []api.KeptDisk, found []int) string {
	at := slices.IndexFunc(kept, func(k api.KeptDisk) bool { return k.VolumeID == volumeID })
	if n := slices.Index(found, at); n >= 0 {
		return now[n].VolumeID
	}
	return volumeID
}

func hasSerial(disks []api.KeptDisk, serial string) bool {
	return slices.ContainsFunc(disks, func(d api.KeptDisk) bool { return d.Serial == serial })
}

// freeSerial is the name of a disk, shortened and numbered as needed.
func freeSerial(vm *api.VM, name string, kept []api.KeptDisk) string {
	serial := name[:min(len(name), api.SerialLengthMax)]
	chosen := func(d api.Disk) bool { return d.Serial == serial && d.Name != name }
	for n := 2; hasSerial(kept, serial) || slices.ContainsFunc(vm.Disks, chosen); n++ {
		suffix := fmt.Sprintf("-%d", n)
		serial = name[:min(len(name), api.SerialLengthMax-len(suffix))] + suffix
	}
	return serial
}

// renameDevices replaces the devices with a prefix by the keys of former. Each gets the address that it had under its former name.
func renameDevices(layout api.DeviceLayout, prefix string, former map[string]string) api.DeviceLayout {
	addresses := maps.Clone(layout.Addresses)
	maps.DeleteFunc(addresses, func(device, _ string) bool { return strings.HasPrefix(device, prefix) })
	for _, name := range slices.Sorted(maps.Keys(former)) {
		if address := layout.Addresses[prefix+former[name]]; address != "" {
			addresses[prefix+name] = address
		}
	}
	layout.Addresses = addresses
	return layout
}

// mergeLayouts adds the devices that only the current layout has to a past one, if their buses agree and their addresses are free.
func mergeLayouts(past, current api.DeviceLayout) api.DeviceLayout {
	if past.Machine == "" {
		return current
	}
	if past.Machine != current.Machine || !slices.Equal(past.Buses, current.Buses[:min(len(past.Buses), len(current.Buses))]) {
		return past
	}
	taken := slices.Sorted(maps.Values(past.Addresses))
	addresses := map[string]string{}
	maps.Copy(addresses, current.Addresses)
	maps.DeleteFunc(addresses, func(_, address string) bool { return slices.Contains(taken, address) })
	maps.Copy(addresses, past.Addresses)
	current.Addresses = addresses
	return current
}
