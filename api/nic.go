package api

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// Models of a network interface.
const (
	NICVirtio = "virtio"
	NICE1000  = "e1000e"
	NICRTL    = "rtl8139"
)

// Limits of a network interface.
const (
	NICAddressesMax = 2 // one of IPv4 and one of IPv6
	NICFirewallsMax = 8
)

// States of a NIC's link.
const (
	LinkUp   = "up"
	LinkDown = "down"
)

// NIC is one network interface of a VM.
type NIC struct {
	Network string `json:"network" refers:"network"`
	MAC     string `json:"mac,omitzero"` // empty: derived from the VM's ID
	// at most one IPv4 and one IPv6 address; omitted ones are assigned from the network's subnets
	Addresses []string `json:"addresses,omitzero"`
	// firewall names; if there are any, incoming traffic must match one of their rules
	Firewalls []string `json:"firewalls,omitzero" refers:"firewall"`
	AntiSpoof string   `json:"anti_spoof,omitzero"` // on or off; empty: the network's
	Model     string   `json:"model,omitzero"`      // virtio (default), e1000e, e1000 or rtl8139
	MTU       int      `json:"mtu,omitzero"`        // MTU advertised to the guest; 0: the network's
	Link      string   `json:"link,omitzero"`       // link state: up (default) or down
	BootOrder int      `json:"boot_order,omitzero"` // position of network (PXE) boot in the boot order; 1 is first

	// fixed PCI slot, from which the guest derives the interface name: 18 gives ens18 on i440fx and enp6s18 on q35; 0: automatic
	PCISlot int `json:"pci_slot,omitzero" since:"3"`
	// VLANs that the guest sends and receives tagged, e.g. 10 and 20-29; the network must allow them
	VLANs []string `json:"vlans,omitzero" since:"3"`

	// number of the PCI Express slot on q35, as in VMware's pciSlotNumber: 192 gives the interface name ens192; 0: none
	PhysicalSlot int `json:"physical_slot,omitzero" since:"5"`
	// rate limit for each direction; 0: none
	BytesPerSecondMax int64 `json:"bytes_per_second_max,omitzero" since:"5"`
}

// Device is the name of the interface's tap device on its node. It is that of
// the MAC, so that rules can be there before the guest is.
func (n *NIC) Device() string { return "dv" + strings.ReplaceAll(n.MAC, ":", "") }

func (v *VM) checkNICs(p *problems) {
	if len(v.NICs) > NICsMax {
		p.add("nics", "has %d interfaces", len(v.NICs)).Allow("at most %d", NICsMax)
		return
	}
	macs := map[string]bool{}
	for i := range v.NICs {
		n, field := &v.NICs[i], fmt.Sprintf("nics[%d].", i)
		p.addErr(CheckName(field+"network", n.Network))
		n.checkOptions(p, field)
		n.checkVLANs(p, field)
		if n.MAC == "" {
			continue
		}
		hw, err := net.ParseMAC(n.MAC)
		if err != nil || len(hw) != 6 || hw.String() != n.MAC || hw[0]&1 != 0 {
			p.add(field+"mac", "is %q", n.MAC).Allow("a unicast address in lower case, as 52:54:00:12:34:56")
		}
		if macs[n.MAC] {
			p.add(field+"mac", "%q is used twice", n.MAC)
		}
		macs[n.MAC] = true
	}
}

func (n *NIC) checkOptions(p *problems, field string) {
	checkOneOf(p, field+"anti_spoof", n.AntiSpoof, "", SwitchOn, SwitchOff)
	checkOneOf(p, field+"model", n.Model, "", NICVirtio, NICE1000, NICE1000PCI, NICRTL)
	checkOneOf(p, field+"link", n.Link, "", LinkUp, LinkDown)
	if n.MTU != 0 && (n.MTU < MTUMin || n.MTU > MTUMax) {
		p.add(field+"mtu", "is %d", n.MTU).Allow("%d to %d", MTUMin, MTUMax)
	}
	if len(n.Firewalls) > NICFirewallsMax {
		p.add(field+"firewalls", "has %d", len(n.Firewalls)).Allow("at most %d", NICFirewallsMax)
		return
	}
	seen := map[string]bool{}
	for j, name := range n.Firewalls {
		p.addErr(CheckName(fmt.Sprintf("%sfirewalls[%d]", field, j), name))
		if seen[name] {
			p.add(fmt.Sprintf("%sfirewalls[%d]", field, j), "%q is named twice", name)
		}
		seen[name] = true
	}
	n.checkAddresses(p, field)
}

func (n *NIC) checkAddresses(p *problems, field string) {
	if len(n.Addresses) > NICAddressesMax {
		p.add(field+"addresses", "has %d", len(n.Addresses)).Allow("at most one of IPv4 and one of IPv6")
		return
	}
	families := map[bool]bool{}
	for j, text := range n.Addresses {
		at := fmt.Sprintf("%saddresses[%d]", field, j)
		ip, err := netip.ParseAddr(text)
		switch {
		case err != nil || ip.Zone() != "" || ip.Is4In6() || ip.String() != text:
			p.add(at, "is %q", text).Allow("an address without a prefix, as 10.80.0.5 or fd80::5")
		case ip.IsUnspecified() || ip.IsLoopback() || ip.IsMulticast() || ip.IsLinkLocalUnicast():
			p.add(at, "%s is no address that a host may have", text).Allow("a unicast address")
		case families[ip.Is4()]:
			p.add(at, "%s is the second one of its kind", text).Allow("one of IPv4 and one of IPv6")
		}
		families[ip.Is4()] = true
	}
}
