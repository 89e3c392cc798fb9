// Package vmexport has the rules for an exported VM that the CLI and the API share.
package vmexport

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Version is the format of manifest.json.
const Version = 1

// Portable returns a stopped copy of the VM without its tenant, node, ID and revision.
func Portable(vm *api.VM) api.VM {
	out := *vm
	out.Meta = api.Meta{Name: vm.Name, Labels: vm.Labels}
	out.Power = api.PowerOff
	out.Placement.Node = ""
	if vm.Standby != nil {
		out.Standby = new(*vm.Standby)
		out.Standby.Node = ""
		out.Standby.Pool = ""
	}
	out.Disks = slices.Clone(vm.Disks)
	out.Unmanage()
	return out
}

// PortableDisk returns a disk with the same settings that starts from an image.
func PortableDisk(disk *api.Disk, image string) api.Disk {
	return api.Disk{Name: disk.Name, Image: image, Bus: disk.Bus, Cache: disk.Cache, Discard: disk.Discard, Serial: disk.Serial,
		BootOrder: disk.BootOrder, ReadOnly: disk.ReadOnly, IOLimits: disk.IOLimits, WWN: disk.WWN, ExcludeFromBackup: disk.ExcludeFromBackup}
}

// BootImages lists the kernel, initrd and ISOs of a VM, each once.
func BootImages(vm *api.VM) []string {
	var names []string
	add := func(name string) {
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if vm.Boot != nil {
		add(vm.Boot.Kernel)
		add(vm.Boot.Initrd)
	}
	for _, drive := range vm.CDROMs {
		add(drive.Image)
	}
	return names
}

// Template describes the temporary image of a disk. Its name depends on the VM's revision, so that a repeated export finds it.
func Template(vm *api.VM, disk, snapshot string) api.TemplateArgs {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s%s", vm.ID, vm.Modified, disk, snapshot))
	return api.TemplateArgs{Image: "export-" + hex.EncodeToString(sum[:10]), Disk: disk, Snapshot: snapshot,
		Description: fmt.Sprintf("temporary export of disk %s of vm %s", disk, vm.Name)}
}

// PortableHardware returns the hardware for a copy of the VM, which needs a generation ID of its own. The instance may be nil.
func PortableHardware(vm *api.VM, i *api.Instance) *api.GuestHardware {
	if i == nil || i.Hardware == nil && vm.CloudInit == nil {
		return nil
	}
	kept := i.KeptHardware()
	out := &api.GuestHardware{MachineVersion: kept.MachineVersion, Layout: kept.Layout}
	if vm.CloudInit != nil {
		out.SeedID = vm.SeedID(i)
	}
	listed := map[string]bool{}
	for _, d := range kept.Disks {
		if d.VolumeID != "" && listed[d.VolumeID] {
			continue // a former name
		}
		listed[d.VolumeID] = true
		out.Disks = append(out.Disks, api.KeptDisk{Name: d.Name, Serial: d.Serial})
	}
	return out
}

// NeverBooted reports whether cloud-init has yet to run in the VM's guest. The instance may be nil.
func NeverBooted(vm *api.VM, i *api.Instance) bool { return vm.CloudInit != nil && !vm.HasBooted(i) }
