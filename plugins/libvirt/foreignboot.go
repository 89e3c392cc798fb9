package libvirt

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/debvisor/debvisor/api"
)

// foreignDisk is a disk or drive of an unmanaged domain.
type foreignDisk struct {
	e *element
	x diskXML
}

func (d foreignDisk) removable() bool { return d.x.Device == "cdrom" || d.x.Device == "floppy" }

func (d foreignDisk) hasMedium() bool {
	s := d.x.Source
	return s != nil && (s.path() != "" || s.Volume != "" || s.Protocol != "")
}

// address is the place of a disk on its bus, for comparing; empty without one.
func (d foreignDisk) address() []uint64 {
	e := d.e.child("address")
	if e == nil {
		return nil
	}
	var out []uint64
	for _, name := range []string{"domain", "controller", "bus", "slot", "function", "target", "unit"} {
		n, _ := strconv.ParseUint(e.value(name), 0, 32) // a missing part is 0
		out = append(out, n)
	}
	return out
}

// value is an attribute of an element, which may be nil; empty if it is missing.
func (e *element) value(name string) string {
	if e == nil || e.attr(name) == nil {
		return ""
	}
	return *e.attr(name)
}

// byBus sorts disks within each bus, and keeps the buses in the order in which they first appear.
func byBus(disks []foreignDisk, compare func(a, b foreignDisk) int) []foreignDisk {
	rank := map[string]int{}
	for i, d := range slices.Backward(disks) {
		rank[d.x.Target.Bus] = i
	}
	return slices.SortedStableFunc(slices.Values(disks), func(a, b foreignDisk) int {
		return cmp.Or(cmp.Compare(rank[a.x.Target.Bus], rank[b.x.Target.Bus]), compare(a, b))
	})
}

// libvirtOrder is the order in which libvirt picks the disk for <boot dev="hd"/>: see "BIOS bootloader" in
// https://libvirt.org/formatdomain.html.
func libvirtOrder(disks []foreignDisk) []foreignDisk {
	return byBus(disks, func(a, b foreignDisk) int {
		return cmp.Or(cmp.Compare(len(a.x.Target.Dev), len(b.x.Target.Dev)), cmp.Compare(a.x.Target.Dev, b.x.Target.Dev))
	})
}

// guestOrder is the order in which the guest finds and names the disks. It follows their addresses, not their targets.
func guestOrder(disks []foreignDisk) []foreignDisk {
	return byBus(libvirtOrder(disks), func(a, b foreignDisk) int { return slices.Compare(a.address(), b.address()) })
}

// readFirmware sets UEFI, and refuses firmware that would not be the same after the adoption.
func (r *foreignReader) readFirmware(d *element) {
	loader, chosen := d.child("os", "loader"), d.child("os").value("firmware")
	named := r.typed.OS.Loader != nil && r.typed.OS.Loader.Path != ""
	switch {
	case chosen == "efi" && !named:
		_ = r.refuse("os.firmware",
			"is efi, so libvirt chooses the UEFI build at start, and it is not known yet").
			Do("start the domain and adopt it while it runs, or set its loader and nvram: virsh edit %s", r.typed.Name)
	case cmp.Or(d.child("os", "nvram").value("format"), api.FormatRaw) != api.FormatRaw:
		_ = r.refuse("os.nvram", "has format %s", d.child("os", "nvram").value("format")).Allow("raw")
	case named && chosen != "bios":
		r.guest.VM.Firmware = "uefi"
		if loader.value("secure") == "yes" {
			r.guest.VM.SecureBoot = api.On // foreignLook.secureBoot checks the keys
		}
	}
}

// readBootOrder makes the VM boot from the same device as the domain, or refuses. The disks and NICs have been read.
func (r *foreignReader) readBootOrder(d *element, disks []foreignDisk) {
	if r.guest.VM.Boot != nil {
		return
	}
	var kinds []string
	if system := d.child("os"); system != nil {
		for _, c := range system.Children {
			if c.XMLName.Local == "boot" && !slices.Contains(kinds, c.value("dev")) {
				kinds = append(kinds, c.value("dev"))
			}
		}
	}
	disks = libvirtOrder(disks)
	if len(kinds) > 0 {
		r.orderByKind(kinds, disks)
	}
	var first *foreignDisk
	for i := range disks {
		at := &disks[i]
		if at.x.Boot != nil && (!at.removable() || at.hasMedium()) && (first == nil || at.x.Boot.Order < first.x.Boot.Order) {
			first = at
		}
	}
	if first != nil && first.removable() {
		_ = r.refuse("devices.disk "+first.x.Target.Dev,
			"the domain boots from this %s before any disk, and drives are not adopted", first.x.Device).
			Do("eject it: virsh change-media %s %s --eject; or put a disk first in the boot order", r.typed.Name, first.x.Target.Dev)
	}
}

// orderByKind translates <boot dev="..."/>, which names the first device of each kind, to an order of devices.
func (r *foreignReader) orderByKind(kinds []string, disks []foreignDisk) {
	vm, root := &r.guest.VM, -1
	network := slices.Index(kinds, "network")
	for i, kind := range kinds {
		device := map[string]string{"hd": "disk", "cdrom": "cdrom", "fd": "floppy"}[kind]
		at := slices.IndexFunc(disks, func(d foreignDisk) bool { return device != "" && d.x.Device == device })
		if at < 0 {
			continue
		}
		disks[at].x.Boot = &bootOrderXML{Order: i + 1}
		if kind == "hd" {
			root = slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Name == disks[at].x.Target.Dev })
		}
	}
	netBoot := network >= 0 && len(vm.NICs) > 0
	if netBoot {
		vm.NICs[0].BootOrder = network + 1
	}
	if root > 0 || root == 0 && netBoot { // without an order, a VM boots from its first disk
		vm.Disks[root].BootOrder = slices.Index(kinds, "hd") + 1
	}
}
