package libvirt

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

type interfaceXML struct {
	Type   string              `xml:"type,attr"`
	MAC    *macXML             `xml:"mac"`
	Source *interfaceSourceXML `xml:"source"`
	Target *interfaceTargetXML `xml:"target"`
	Model  *modelTypeXML       `xml:"model"`
	Driver *interfaceDriverXML `xml:"driver"`
	MTU    *mtuXML             `xml:"mtu"`
	Link   *linkXML            `xml:"link"`
	Boot   *bootOrderXML       `xml:"boot"`
	Script *scriptXML          `xml:"script"`

	Bandwidth *bandwidthXML `xml:"bandwidth"`
	Address   *addressXML   `xml:"address"`
}

// interfaceDriverXML is written without a name: libvirt then uses vhost on every host that has it, and QEMU elsewhere.
type interfaceDriverXML struct {
	Name   string `xml:"name,attr,omitempty"`
	Queues int    `xml:"queues,attr,omitempty"`

	ReceiveBuffers int `xml:"rx_queue_size,attr,omitempty"`
}

type interfaceTargetXML struct {
	Dev string `xml:"dev,attr"`
}

type mtuXML struct {
	Size int `xml:"size,attr"`
}

type linkXML struct {
	State string `xml:"state,attr"`
}

type macXML struct {
	Address string `xml:"address,attr"`
}

type interfaceSourceXML struct {
	Bridge  string `xml:"bridge,attr,omitempty"`
	Network string `xml:"network,attr,omitempty"` // of libvirt's, in domains of others
}

type modelTypeXML struct {
	Type string `xml:"type,attr"`
}

func nicModels() []string { return []string{api.NICVirtio, api.NICE1000, api.NICE1000PCI, api.NICRTL} }

func checkNICs(spec plugins.DomainSpec) error {
	if len(spec.NICs) > api.NICsMax {
		return wrongSpec(spec, "nics", "has %d interfaces", len(spec.NICs)).Allow("at most %d", api.NICsMax)
	}
	for i, n := range spec.NICs {
		if hw, err := net.ParseMAC(n.MAC); err != nil || hw.String() != n.MAC || n.Bridge == "" {
			return wrongSpec(spec, fmt.Sprintf("nics[%d]", i), "has MAC %q and bridge %q", n.MAC, n.Bridge).
				Allow("a lower-case MAC and the name of a bridge")
		}
		// Names that begin with "vnet" are libvirt's own: it would choose another.
		if len(n.Device) > nicDeviceMax || strings.HasPrefix(n.Device, "vnet") {
			return wrongSpec(spec, fmt.Sprintf("nics[%d]", i), "has the device %q", n.Device).Allow("at most %d bytes, not beginning with vnet", nicDeviceMax)
		}
		if n.Model != "" && !slices.Contains(nicModels(), n.Model) {
			return wrongSpec(spec, fmt.Sprintf("nics[%d]", i), "has the model %q", n.Model).Allow("%s", strings.Join(nicModels(), ", "))
		}
	}
	return nil
}

// nicDeviceMax is how many bytes the name of a device has at most.
const nicDeviceMax = 15

// addNICs plugs the guest into its networks.
func (d *domainXML) addNICs(spec plugins.DomainSpec, m machine) {
	for _, n := range spec.NICs {
		x := nicXML(n)
		if x.Model.Type == api.NICVirtio {
			x.Driver = virtioNICDriver(spec, m)
		}
		d.Devices.Interfaces = append(d.Devices.Interfaces, x)
	}
}

// nicXML is one interface. Its tap device has a name of its own, so that rules
// for it are there before the guest is.
func nicXML(n plugins.NICSpec) interfaceXML {
	x := interfaceXML{
		Type: "bridge", MAC: &macXML{Address: n.MAC},
		Source: &interfaceSourceXML{Bridge: n.Bridge}, Model: &modelTypeXML{Type: cmp.Or(n.Model, api.NICVirtio)},
	}
	x.Bandwidth = bandwidthOf(n.BytesPerSecondMax)
	if n.Device != "" {
		x.Target = &interfaceTargetXML{Dev: n.Device}
	}
	if n.MTU != 0 {
		x.MTU = &mtuXML{Size: n.MTU}
	}
	if n.LinkDown {
		x.Link = &linkXML{State: "down"}
	}
	if n.BootOrder > 0 {
		x.Boot = &bootOrderXML{Order: n.BootOrder}
	}
	return x
}
