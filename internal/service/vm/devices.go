package vm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// device is a part of a VM's hardware, as its guest sees it.
type device struct {
	name  string
	model string
}

// deviceChanges names the devices that two definitions both have, but with different models.
func deviceChanges(was, vm *api.VM) (changes []string) {
	before := devicesOf(was)
	for _, d := range devicesOf(vm) {
		i := slices.IndexFunc(before, func(old device) bool { return old.name == d.name })
		if i >= 0 && before[i].model != d.model {
			changes = append(changes, fmt.Sprintf("%s changes from %s to %s", d.name, before[i].model, d.model))
		}
	}
	return changes
}

func devicesOf(vm *api.VM) (devices []device) {
	add := func(name, onKVM, onHVM, paravirtual string) {
		model := onKVM
		if vm.HypervisorType() == api.HypervisorXen {
			model = onHVM
		}
		if vm.Paravirtual() {
			model = paravirtual
		}
		devices = append(devices, device{name, model})
	}
	const (
		pvDisk = "a Xen PV disk (/dev/xvd*)"
		pvNIC  = "a Xen PV interface"
	)
	for _, d := range vm.Disks {
		switch d.Bus {
		case "sata", api.BusIDE:
			add("disk "+d.Name, d.Bus+" (/dev/sd*)", "ide, or with drivers "+pvDisk, pvDisk)
		case "scsi":
			add("disk "+d.Name, "scsi (/dev/sd*)", pvDisk, pvDisk)
		default:
			add("disk "+d.Name, "virtio (/dev/vd*)", pvDisk, pvDisk)
		}
	}
	for _, c := range vm.CDROMs {
		add("CD-ROM drive "+c.Name, cmp.Or(c.Bus, "sata"), api.BusIDE, pvDisk)
	}
	for _, n := range vm.NICs {
		if model := cmp.Or(n.Model, api.NICVirtio); model == api.NICVirtio {
			add("interface "+n.MAC, model, pvNIC, pvNIC)
		} else {
			add("interface "+n.MAC, model, "an emulated card, or with drivers "+pvNIC, pvNIC)
		}
	}
	add("the chipset", cmp.Or(vm.Machine, api.MachineQ35), "Xen's i440fx", "none")
	add("the CPU model", cmp.Or(vm.CPUModel, "the cluster's baseline"), api.CPUHost, api.CPUHost)
	add("the serial console", "ttyS0", "ttyS0", "hvc0")
	add("the guest agent's channel", "virtio-serial", "virtio-serial", "the Xen console /dev/hvc1")
	if _, video := vm.Screen(); video != api.VideoNone {
		add("the display adapter", video, api.VideoVGA, "none")
	}
	if vm.RNG != api.Off {
		add("the random source", "virtio", "none", "none")
	}
	return devices
}
