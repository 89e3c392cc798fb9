package libvirt

import (
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// usbPorts is the most that qemu-xhci has. With too few, libvirt adds hubs that only speak USB 1.1.
const usbPorts = 15

// hostdevXML follows https://libvirt.org/formatdomain.html#host-device-assignment.
type hostdevXML struct {
	Mode    string            `xml:"mode,attr"`
	Type    string            `xml:"type,attr"`
	Managed string            `xml:"managed,attr,omitempty"`
	Address hostdevAddressXML `xml:"source>address"`
	Guest   *addressXML       `xml:"address"`
}

type hostdevAddressXML struct {
	Domain   string `xml:"domain,attr,omitempty"`
	Bus      string `xml:"bus,attr"`
	Slot     string `xml:"slot,attr,omitempty"`
	Function string `xml:"function,attr,omitempty"`
	Device   string `xml:"device,attr,omitempty"`
}

// pci is the address as the kernel writes it.
func (a hostdevAddressXML) pci() string {
	return strings.ReplaceAll(a.Domain+":"+a.Bus+":"+a.Slot+"."+a.Function, "0x", "")
}

func checkHostDevices(spec plugins.DomainSpec) error {
	for _, d := range spec.Devices {
		if !api.IsDeviceAddress(d.Address) {
			return wrongSpec(spec, "devices", "invalid address %q", d.Address)
		}
	}
	return nil
}

// addHostDevices passes devices through. libvirt binds a managed PCI function to vfio-pci, and returns it when the guest stops.
func (d *domainXML) addHostDevices(spec plugins.DomainSpec, _ machine) {
	usb := false
	for _, device := range spec.Devices {
		x := hostdevXML{Mode: "subsystem"}
		if strings.HasPrefix(device.Address, api.USBPrefix) {
			usb, x.Type = true, "usb"
			x.Address = hostdevAddressXML{Bus: strconv.Itoa(device.USBBus), Device: strconv.Itoa(device.USBDevice)}
		} else {
			part := strings.Split(strings.Replace(device.Address, ".", ":", 1), ":")
			x.Type, x.Managed = "pci", "yes"
			x.Address = hostdevAddressXML{Domain: "0x" + part[0], Bus: "0x" + part[1], Slot: "0x" + part[2], Function: "0x" + part[3]}
		}
		d.Devices.Hostdevs = append(d.Devices.Hostdevs, x)
	}
	if usb {
		d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: "usb", Model: "qemu-xhci", Ports: usbPorts})
	}
}
