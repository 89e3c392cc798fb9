package libvirt

import (
	"encoding/xml"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// A guest with fixed PCI slots gets the topology of Proxmox VE (PCI.pm and pve-q35-4.0.cfg in qemu-server): three conventional
// buses. On q35, the firmware numbers the first one 6, because four root ports and a DMI bridge precede it. That number is part
// of the interface names, so all other root ports must follow the bridge.
const (
	fixedBuses   = 3
	portsSlot    = 0x1c
	bridgeSlot   = 0x1e
	portsBefore  = 4
	portsAfter   = 7 // the other functions of bridgeSlot
	dmiBridgeBus = portsBefore + 1
	portsBuiltIn = 5 // USB, serial, balloon, RNG, and virtio-scsi beside another SCSI controller

	scsiSlot        = 5
	virtioFirstSlot = 10
	virtioSlots     = 6 // further disks are on the third bus
)

// pciAddress is spelled as libvirt spells it.
func pciAddress(bus, slot, function int) *addressXML {
	return &addressXML{Type: "pci", Bus: fmt.Sprintf("0x%02x", bus), Slot: fmt.Sprintf("0x%02x", slot),
		Function: fmt.Sprintf("0x%x", function)}
}

// MarshalXML omits the attributes of a drive from a PCI address.
func (a *addressXML) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	if a.Type != "pci" {
		type plain addressXML
		return e.EncodeElement((*plain)(a), start)
	}
	for _, attr := range [][2]string{{"type", a.Type}, {"bus", a.Bus}, {"slot", a.Slot}, {"function", a.Function}} {
		start.Attr = append(start.Attr, xml.Attr{Name: xml.Name{Local: attr[0]}, Value: attr[1]})
	}
	return e.EncodeElement(struct{}{}, start)
}

func hasFixedSlots(spec plugins.DomainSpec) bool {
	return slices.ContainsFunc(spec.NICs, func(n plugins.NICSpec) bool { return n.PCISlot != 0 })
}

// checkFixedSlots refuses a guest for which libvirt would add root ports, and so renumber its buses.
func checkFixedSlots(spec plugins.DomainSpec) error {
	const portsFree = portsBefore + portsAfter - portsBuiltIn
	ports := len(spec.Devices)
	for _, n := range spec.NICs {
		if n.PCISlot == 0 {
			ports++
		}
	}
	if ports <= portsFree || spec.Machine == api.MachineI440FX || !hasFixedSlots(spec) {
		return nil
	}
	return wrongSpec(spec, "nics", "%d interfaces and passed-through devices have no pci_slot", ports).
		Allow("at most %d if any interface has one", portsFree).Do("set pci_slot on more interfaces, or on none")
}

// addFixedSlots adds the buses, and places the interfaces and the storage devices on them. Virtio devices keep their legacy
// interface there, which old drivers need.
func (d *domainXML) addFixedSlots(spec plugins.DomainSpec, _ machine) {
	if !hasFixedSlots(spec) {
		return
	}
	bus := d.addFixedBuses(spec.Machine)
	for i, n := range spec.NICs {
		if n.PCISlot != 0 {
			d.Devices.Interfaces[i].Address = pciAddress(bus+n.PCISlot/api.PCISlotsPerBus, n.PCISlot%api.PCISlotsPerBus, 0)
		}
	}
	placed := 0
	for i, x := range d.Devices.Disks {
		if x.Target.Bus != "virtio" {
			continue
		}
		d.Devices.Disks[i].Address = pciAddress(bus, virtioFirstSlot+placed, 0)
		if placed >= virtioSlots {
			d.Devices.Disks[i].Address = pciAddress(bus+2, 1+placed-virtioSlots, 0)
		}
		placed++
	}
	ofDisks := min(d.drives.emulatedSCSI, 1)
	for i, c := range d.Devices.Controllers {
		if c.Type == "scsi" && c.Index == ofDisks {
			d.Devices.Controllers[i].Address = pciAddress(bus, scsiSlot, 0)
		}
	}
}

// addFixedBuses returns the index of the first conventional bus.
func (d *domainXML) addFixedBuses(machine string) int {
	index := 0
	add := func(model string, at *addressXML) {
		d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: "pci", Index: index, Model: model, Address: at})
		index++
	}
	if machine == api.MachineI440FX {
		add("pci-root", nil)
		for i := range fixedBuses - 1 {
			add("pci-bridge", pciAddress(0, bridgeSlot+i, 0))
		}
		return 0
	}
	add("pcie-root", nil)
	for i := range portsBefore {
		add("pcie-root-port", pciAddress(0, portsSlot, i))
	}
	add("dmi-to-pci-bridge", pciAddress(0, bridgeSlot, 0))
	for i := range fixedBuses {
		add("pci-bridge", pciAddress(dmiBridgeBus, 1+i, 0))
	}
	for i := range portsAfter {
		add("pcie-root-port", pciAddress(0, bridgeSlot, 1+i))
	}
	return dmiBridgeBus + 1
}

// hasFixedBuses reports whether a guest was started with the buses of addFixedBuses.
func (d *domainXML) hasFixedBuses() bool {
	return slices.ContainsFunc(d.Devices.Controllers, func(c controllerXML) bool {
		return c.Type == "pci" && c.Address != nil && *c.Address == *pciAddress(0, bridgeSlot, 0)
	})
}
