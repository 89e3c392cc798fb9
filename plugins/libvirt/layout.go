package libvirt

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// libvirt chooses the addresses at a guest's first start. The cluster records them as an api.DeviceLayout, and every later start
// gets them back.

const (
	busPCI    = "pci"
	videoKey  = "video"
	modelXHCI = "qemu-xhci"
)

// device is a part of a definition that has an address.
type device struct {
	key          string // in api.DeviceLayout; empty: its address is not recorded
	bus          string // busPCI, or the bus of a drive
	address      **addressXML
	conventional bool // it is not PCI Express
}

// kind is the key without the device's name.
func (x device) kind() string {
	kind, _, _ := strings.Cut(x.key, "/")
	return kind + "/"
}

// at is the device's address as a layout has it; empty: it has none.
func (x device) at() string { return addressText(x.bus, *x.address) }

func addressText(bus string, a *addressXML) string {
	switch {
	case a == nil:
		return ""
	case bus == busPCI:
		return busPCI + " " + pciOf(a).String()
	}
	return fmt.Sprintf("%s %d:%d:%d:%d", bus, a.Controller, attributeNumber(a.Bus), attributeNumber(a.Target), a.Unit)
}

func attributeNumber(text string) int {
	n, _ := strconv.ParseInt(text, 0, 32) // a missing attribute is 0
	return int(n)
}

func (x *diskXML) asDevice() device {
	found := device{bus: x.Target.Bus, address: &x.Address}
	if x.Target.Bus == "virtio" {
		found.bus = busPCI
	}
	drive, isDrive := cdromName(x)
	switch {
	case isDisk(x):
		found.key = api.LayoutDisk + strings.TrimPrefix(x.alias(), diskAlias(""))
	case isDrive:
		found.key = api.LayoutCDROM + drive
	case x.Target.Dev == seedDev && x.Target.Bus != "scsi": // the cloud-init seed has a unit of its own
		found.key = "ovf"
	}
	return found
}

func (x *interfaceXML) asDevice() device {
	conventional := x.Model != nil && (x.Model.Type == api.NICE1000PCI || x.Model.Type == api.NICRTL)
	return device{key: api.LayoutNIC + x.mac(), bus: busPCI, address: &x.Address, conventional: conventional}
}

func (c *controllerXML) asDevice() device {
	found := device{bus: busPCI, address: &c.Address}
	found.conventional = c.Type == "sata" || c.Type == "scsi" && c.Model != "virtio-scsi"
	builtIn := c.Address != nil && pciOf(c.Address).function != 0
	if !builtIn && (c.Type == "scsi" || c.Type == "sata" || c.Type == "virtio-serial" || c.Model == modelXHCI) {
		found.key = fmt.Sprintf("%s/%d", c.Type, c.Index)
	}
	return found
}

// addressed lists the devices that can have an address. The list is valid until a device is added.
func (d *domainXML) addressed() (all []device) {
	onPCI := func(key string, address **addressXML) {
		all = append(all, device{key: key, bus: busPCI, address: address})
	}
	have := &d.Devices
	if len(have.Videos) > 0 {
		onPCI(videoKey, &have.Videos[0].Address)
	}
	for i := range have.Interfaces {
		all = append(all, have.Interfaces[i].asDevice())
	}
	for i := range have.Controllers {
		all = append(all, have.Controllers[i].asDevice())
	}
	for i := range have.Disks {
		all = append(all, have.Disks[i].asDevice())
	}
	for i, x := range have.Hostdevs {
		if x.Type == busPCI {
			onPCI(plugins.LayoutHostDevice+x.Address.pci(), &have.Hostdevs[i].Guest)
		}
	}
	if have.MemBalloon != nil {
		onPCI("balloon", &have.MemBalloon.Address)
	}
	if have.RNG != nil {
		onPCI("rng", &have.RNG.Address)
	}
	return all
}

// layout reads the addresses that libvirt shows. It is zero on Xen, and for buses that debvisor cannot define.
func (d *domainXML) layout() api.DeviceLayout {
	buses, known := d.busTexts()
	if d.isXen() || !known {
		return api.DeviceLayout{}
	}
	layout := api.DeviceLayout{Machine: d.machineFamily(), Buses: buses, Addresses: map[string]string{}}
	for _, x := range d.addressed() {
		if x.key != "" && x.at() != "" {
			layout.Addresses[x.key] = x.at()
		}
	}
	return layout
}

// renamedDisk is a disk that the running guest has under a former name.
type renamedDisk struct {
	From string `xml:"from,attr"`
	To   string `xml:"to,attr"`
}

func (d *domainXML) renamedDisks(disks []plugins.DiskSpec) (renamed []renamedDisk) {
	open := d.diskNames()
	for _, disk := range disks {
		if name := cmp.Or(open[disk.Source.Path], disk.Name); name != disk.Name {
			renamed = append(renamed, renamedDisk{From: name, To: disk.Name})
		}
	}
	return renamed
}

// hardware describes a domain, with the current names of its disks.
func (d *domainXML) hardware(renamed []renamedDisk) api.GuestHardware {
	layout := d.layout()
	former := maps.Clone(layout.Addresses)
	for _, disk := range renamed {
		delete(layout.Addresses, api.LayoutDisk+disk.From)
	}
	for _, disk := range renamed {
		if address := former[api.LayoutDisk+disk.From]; address != "" {
			layout.Addresses[api.LayoutDisk+disk.To] = address
		}
	}
	return api.GuestHardware{GenerationID: d.GenID, MachineVersion: d.machineVersion(), Layout: layout}
}

// keepLayout gives a new definition the buses and addresses of its spec's layout, and its other devices free addresses. If it
// returns false, they do not fit and the definition must be discarded.
func (d *domainXML) keepLayout(spec plugins.DomainSpec) bool {
	ports := len(d.busesOf(modelRootPort))
	if spec.Layout.Machine != d.machineFamily() || !d.placeDrives(spec) {
		return false
	}
	if !d.replaceBuses(spec.Layout.Buses, hasFixedSlots(spec)) {
		return false
	}
	d.addImplicitControllers(spec.SCSIController)
	onPCI := slices.DeleteFunc(d.addressed(), func(x device) bool { return x.bus != busPCI || x.key == "" })
	for _, x := range onPCI {
		if x.kind() != api.LayoutNIC { // a pci_slot takes precedence
			*x.address = nil
		}
	}
	for _, x := range onPCI {
		d.claim(x, spec.Layout, d.pciSlots())
	}
	d.addBuses(ports)
	for _, x := range d.addressed() {
		if x.bus == busPCI && x.key != "" && !d.place(x, d.pciChoices(x)...) {
			return false
		}
	}
	return true
}

func (d *domainXML) takenAddresses() map[string]bool {
	taken := map[string]bool{}
	for _, x := range d.addressed() {
		taken[x.at()] = true
	}
	return taken
}

// claim gives a device without an address the one that it has in a layout, if that is valid and free.
func (d *domainXML) claim(x device, layout api.DeviceLayout, valid []*addressXML) {
	kept := layout.Addresses[x.key]
	i := slices.IndexFunc(valid, func(a *addressXML) bool { return addressText(x.bus, a) == kept })
	if *x.address == nil && i >= 0 && !d.takenAddresses()[kept] {
		*x.address = valid[i]
	}
}

// place gives a device without an address a free one, from the first list that has one. Guests number their devices by address,
// so it prefers one behind the devices of its kind that precede it in the definition.
func (d *domainXML) place(x device, choices ...[]*addressXML) bool {
	if *x.address != nil {
		return true
	}
	preceding := map[string]bool{}
	for _, other := range d.addressed() {
		if other.key == x.key {
			break
		}
		preceding[other.at()] = other.kind() == x.kind()
	}
	taken := d.takenAddresses()
	for _, addresses := range choices {
		start := 0
		for i, a := range addresses {
			if preceding[addressText(x.bus, a)] {
				start = i
			}
		}
		for _, a := range slices.Concat(addresses[start:], addresses[:start]) {
			if !taken[addressText(x.bus, a)] {
				*x.address = a
				return true
			}
		}
	}
	return false
}

// placeHotPlugged chooses the address of a device that a running guest is about to get. libvirt chooses a PCI address if this
// finds none, and for an adopted guest, which may have devices that are unknown here.
func (u *update) placeHotPlugged(x device) bool {
	live := u.f.xml
	if x.bus != busPCI {
		units := driveAddresses(x, api.SCSIVirtio)
		live.claim(x, u.spec.Layout, units)
		return live.place(x, units)
	}
	if !u.f.adopted() {
		choices := live.pciChoices(x)
		live.claim(x, u.spec.Layout, slices.Concat(choices...))
		live.place(x, choices...)
	}
	return true
}
