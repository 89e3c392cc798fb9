package libvirt

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The firmware numbers PCI buses in the order of their addresses, and interface names contain those numbers. So a guest keeps all
// its buses, even empty ones, and gets new ones only behind them.

// Models of PCI controllers.
const (
	modelRootPort      = "pcie-root-port"
	modelBridge        = "pci-bridge"
	modelExpressBridge = "pcie-to-pci-bridge"
	modelDMIBridge     = "dmi-to-pci-bridge"
)

const (
	pciFunctions = 8
	lastPCISlot  = api.PCISlotsPerBus - 1 // on bus 0, it has the chipset of q35, and is left for a bridge on i440fx
	lastPortSlot = 0x19                   // for root ports; the next one is left for a video card
)

// pciLocation is a PCI address whose bus is the index of a controller.
type pciLocation struct{ bus, slot, function int }

func pciOf(a *addressXML) pciLocation {
	return pciLocation{attributeNumber(a.Bus), attributeNumber(a.Slot), attributeNumber(a.Function)}
}

func (l pciLocation) String() string { return fmt.Sprintf("%02x:%02x.%x", l.bus, l.slot, l.function) }

func slotRange(bus, first, last int) (all []*addressXML) {
	for slot := first; slot <= last; slot++ {
		all = append(all, pciAddress(bus, slot, 0))
	}
	return all
}

// busesOf lists the PCI controllers of these models by index.
func (d *domainXML) busesOf(models ...string) []controllerXML {
	buses := slices.DeleteFunc(slices.Clone(d.Devices.Controllers), func(c controllerXML) bool { return !slices.Contains(models, c.Model) })
	slices.SortFunc(buses, func(a, b controllerXML) int { return a.Index - b.Index })
	return buses
}

func busModels() []string {
	return []string{modelRootPort, modelBridge, modelExpressBridge, modelDMIBridge}
}

// busTexts returns api.DeviceLayout.Buses. known is false if it cannot describe them.
func (d *domainXML) busTexts() (texts []string, known bool) {
	for i, c := range d.busesOf(busModels()...) {
		if c.Index != i+1 || c.Address == nil {
			return nil, false
		}
		texts = append(texts, strings.TrimSuffix(pciOf(c.Address).String()+" "+c.Model, " "+modelRootPort))
	}
	unlisted := func(c controllerXML) bool { return c.Type == busPCI && c.Index > len(texts) }
	return texts, !slices.ContainsFunc(d.Devices.Controllers, unlisted)
}

// replaceBuses reports whether the buses are valid and, if fixed is set, include those that the definition has for pci_slot.
func (d *domainXML) replaceBuses(texts []string, fixed bool) bool {
	if own, _ := d.busTexts(); fixed && !slices.Equal(own, texts[:min(len(own), len(texts))]) {
		return false
	}
	root := controllerXML{Type: busPCI, Model: "pci-root"}
	if d.isQ35() {
		root.Model = "pcie-root"
	}
	d.Devices.Controllers = slices.DeleteFunc(d.Devices.Controllers, func(c controllerXML) bool { return c.Type == busPCI })
	d.Devices.Controllers = append(d.Devices.Controllers, root)
	for i, text := range texts {
		address, model, _ := strings.Cut(text, " ")
		model = cmp.Or(model, modelRootPort)
		var bus, slot, function uint8
		if _, err := fmt.Sscanf(address, "%x:%x.%x", &bus, &slot, &function); err != nil {
			return false
		}
		valid := int(bus) <= i && slot <= lastPCISlot && function < pciFunctions && slices.Contains(busModels(), model)
		if !valid || !d.appendBus(model, pciAddress(int(bus), int(slot), int(function))) {
			return false
		}
	}
	return true
}

// lastBus is the index of the newest PCI controller.
func (d *domainXML) lastBus() int { return len(d.busesOf(busModels()...)) }

// appendBus reports whether the address was free.
func (d *domainXML) appendBus(model string, at *addressXML) bool {
	if d.takenAddresses()[addressText(busPCI, at)] {
		return false
	}
	d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: busPCI, Index: d.lastBus() + 1, Model: model, Address: at})
	return true
}

// appendRootPort reports whether there was room for one behind all buses.
func (d *domainXML) appendRootPort() bool {
	next := (d.videoSlot() + 1) * pciFunctions
	for _, c := range d.busesOf(busModels()...) {
		if at := pciOf(c.Address); at.bus == 0 {
			next = max(next, at.slot*pciFunctions+at.function+1)
		}
	}
	slot := next / pciFunctions
	return slot <= lastPortSlot && d.appendBus(modelRootPort, pciAddress(0, slot, next%pciFunctions))
}

// addBuses adds root ports up to that number, and a bridge if the conventional devices without an address need one.
func (d *domainXML) addBuses(ports int) {
	for range ports - len(d.busesOf(modelRootPort)) {
		d.appendRootPort()
	}
	taken := d.takenAddresses()
	free := len(slices.DeleteFunc(d.conventionalSlots(), func(a *addressXML) bool { return taken[addressText(busPCI, a)] }))
	for _, x := range d.addressed() {
		if x.key != "" && x.at() == "" && (x.conventional || !d.isQ35()) {
			free--
		}
	}
	switch {
	case free >= 0:
	case !d.isQ35():
		d.appendBus(modelBridge, pciAddress(d.lastBus(), lastPCISlot, 0))
	case d.appendRootPort():
		d.appendBus(modelExpressBridge, pciAddress(d.lastBus(), 0, 0))
	}
}

// videoSlot is the first slot of bus 0 behind the chipset.
func (d *domainXML) videoSlot() int {
	if d.isQ35() {
		return 1
	}
	return 2
}

func (d *domainXML) expressSlots() (all []*addressXML) {
	for _, c := range d.busesOf(modelRootPort) {
		all = append(all, pciAddress(c.Index, 0, 0))
	}
	return all
}

// pciSlots lists every address that a device may keep.
func (d *domainXML) pciSlots() []*addressXML {
	last := lastPCISlot
	if d.isQ35() {
		last--
	}
	all := slices.Concat(slotRange(0, d.videoSlot(), last), d.expressSlots())
	for _, c := range d.busesOf(modelBridge, modelExpressBridge) {
		all = append(all, slotRange(c.Index, 1, lastPCISlot)...)
	}
	return all
}

// conventionalSlots lists those for new devices. It omits the slots that pci_slot can name.
func (d *domainXML) conventionalSlots() (all []*addressXML) {
	firstFixed := dmiBridgeBus + 1
	if !d.isQ35() {
		firstFixed = 0
		all = slotRange(0, d.videoSlot()+1, lastPCISlot-1)
	}
	for _, c := range d.busesOf(modelBridge, modelExpressBridge) {
		all = append(all, slotRange(c.Index, 1, lastPCISlot-1)...)
	}
	if !d.hasFixedBuses() {
		return all
	}
	return slices.DeleteFunc(all, func(a *addressXML) bool {
		at := pciOf(a)
		return at.bus == firstFixed && at.slot >= api.PCISlotMin || at.bus == firstFixed+1
	})
}

// pciChoices lists the addresses for a new device, best list first.
func (d *domainXML) pciChoices(x device) [][]*addressXML {
	switch {
	case x.key == videoKey:
		return [][]*addressXML{{pciAddress(0, d.videoSlot(), 0), pciAddress(0, lastPortSlot+1, 0)}, d.conventionalSlots()}
	case x.conventional, x.kind() == api.LayoutDisk && d.hasFixedBuses():
		return [][]*addressXML{d.conventionalSlots()}
	}
	numbered := func(a *addressXML) bool { return d.physicalSlot(&interfaceXML{Address: a}) != 0 }
	return [][]*addressXML{slices.DeleteFunc(d.expressSlots(), numbered), d.conventionalSlots()}
}
