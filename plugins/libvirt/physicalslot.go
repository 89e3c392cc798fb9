package libvirt

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"

	"github.com/debvisor/debvisor/plugins"
)

// udev names a NIC after the physical slot number of its PCI Express port, e.g. ens192. libvirt has no setting for that number, so
// it is set as a property of QEMU's device (https://libvirt.org/drvqemu.html#overriding-properties-of-qemu-devices). Linux reads
// it only from a port with native hot-plug, which q35 replaces with ACPI hot-plug by default.
const (
	qemuNamespace = "http://libvirt.org/schemas/domain/qemu/1.0"
	nativeHotplug = "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off"
	portAlias     = "pci.%d" // as libvirt names the controller with that index
)

type overrideXML struct {
	XMLName xml.Name          `xml:"http://libvirt.org/schemas/domain/qemu/1.0 override"`
	Ports   []portOverrideXML `xml:"device"`
}

type portOverrideXML struct {
	Alias      string        `xml:"alias,attr"`
	Properties []propertyXML `xml:"frontend>property"`
}

type propertyXML struct {
	Name  string `xml:"name,attr"`
	Type  string `xml:"type,attr"`
	Value string `xml:"value,attr"`
}

// numberedPort is a root port, by the index of its controller, with its physical slot number.
type numberedPort struct{ bus, slot int }

// overrideOf returns nil without ports.
func overrideOf(ports []numberedPort) *overrideXML {
	if len(ports) == 0 {
		return nil
	}
	out := &overrideXML{XMLName: xml.Name{Space: qemuNamespace, Local: "override"}}
	for _, port := range ports {
		slot := propertyXML{Name: "slot", Type: "unsigned", Value: strconv.Itoa(port.slot)}
		out.Ports = append(out.Ports, portOverrideXML{Alias: fmt.Sprintf(portAlias, port.bus), Properties: []propertyXML{slot}})
	}
	return out
}

// ports reads what overrideOf has written, and ignores everything else.
func (o *overrideXML) ports() (all []numberedPort) {
	if o == nil {
		return nil
	}
	for _, x := range o.Ports {
		var port numberedPort
		_, err := fmt.Sscanf(x.Alias, portAlias, &port.bus)
		if err == nil && len(x.Properties) == 1 && x.Properties[0].Name == "slot" {
			port.slot = attributeNumber(x.Properties[0].Value)
			all = append(all, port)
		}
	}
	return all
}

// addPhysicalSlots numbers the root port of each NIC with a physical slot. It follows the layout, which decides where the NIC is.
func (d *domainXML) addPhysicalSlots(spec plugins.DomainSpec) {
	var ports []numberedPort
	for i, n := range spec.NICs {
		if n.PhysicalSlot == 0 {
			continue
		}
		nic := d.Devices.Interfaces[i].asDevice()
		if !slices.ContainsFunc(d.expressSlots(), func(a *addressXML) bool { return addressText(busPCI, a) == nic.at() }) {
			former := *nic.address
			*nic.address = nil
			if !d.place(nic, d.expressSlots()) {
				*nic.address = former
				continue
			}
		}
		ports = append(ports, numberedPort{bus: pciOf(*nic.address).bus, slot: n.PhysicalSlot})
	}
	d.Override = overrideOf(ports)
}

// physicalSlot is that of a NIC of the definition; 0: it has none.
func (d *domainXML) physicalSlot(nic *interfaceXML) int {
	for _, port := range d.Override.ports() {
		if nic.Address != nil && pciOf(nic.Address).bus == port.bus {
			return port.slot
		}
	}
	return 0
}
