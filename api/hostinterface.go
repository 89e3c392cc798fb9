package api

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// The types of a host's interfaces.
const (
	InterfaceEthernet = "ethernet"
	InterfaceBond     = "bond"
	InterfaceBridge   = "bridge"
	InterfaceVLAN     = "vlan"
	InterfaceWiFi     = "wifi"
)

const (
	interfaceNameMax = 15
	ssidBytesMax     = 32
	routeMetricMax   = 1<<31 - 1
)

// BondModes lists the modes of a bond, the default first.
func BondModes() []string {
	return []string{"active-backup", "802.3ad", "balance-rr", "balance-xor", "broadcast", "balance-tlb", "balance-alb"}
}

// BondHashPolicies lists the transmit hash policies of a bond, the default first.
func BondHashPolicies() []string {
	return []string{"layer2", "layer2+3", "layer3+4", "encap2+3", "encap3+4"}
}

// HostInterface is a network interface of a host.
type HostInterface struct {
	Name       string   `json:"name" hcl:"label"`
	Type       string   `json:"type,omitzero"`        // ethernet (default), bond, bridge, vlan or wifi
	Ports      []string `json:"ports,omitzero"`       // of a bond or bridge
	BondMode   string   `json:"bond_mode,omitzero"`   // e.g. 802.3ad; empty: active-backup
	HashPolicy string   `json:"hash_policy,omitzero"` // transmit hash policy of a bond, e.g. layer3+4; empty: layer2
	STP        bool     `json:"stp,omitzero"`         // run the spanning tree protocol on a bridge
	Parent     string   `json:"parent,omitzero"`      // the interface that carries a VLAN
	VLAN       int      `json:"vlan,omitzero"`        // VLAN ID: 1 to 4094
	SSID       string   `json:"ssid,omitzero"`        // name of a Wi-Fi network
	// secret of the default tenant that holds the WPA2 passphrase; empty: an open network
	PassphraseSecret string `json:"passphrase_secret,omitzero" hcl:"secret"`

	MAC       string      `json:"mac,omitzero"`       // of a bond or bridge; empty: its current one, or that of its first port
	MTU       int         `json:"mtu,omitzero"`       // 0: that of the interfaces above or below it, or 1500
	Addresses []string    `json:"addresses,omitzero"` // static, e.g. 192.0.2.10/24 and 2001:db8::10/64
	DHCP4     bool        `json:"dhcp4,omitzero"`     // get an IPv4 address by DHCP
	DHCP6     bool        `json:"dhcp6,omitzero"`     // get an IPv6 address by DHCPv6, and accept router advertisements
	SLAAC     bool        `json:"slaac,omitzero"`     // get an IPv6 address from router advertisements
	Gateway4  string      `json:"gateway4,omitzero"`  // default IPv4 gateway
	Gateway6  string      `json:"gateway6,omitzero"`  // default IPv6 gateway
	Routes    []HostRoute `json:"routes,omitzero" hcl:"route"`
	DNS       []string    `json:"dns,omitzero"`    // addresses of DNS servers
	Search    []string    `json:"search,omitzero"` // DNS search domains

	VLANAware bool     `json:"vlan_aware,omitzero" since:"3"` // the bridge filters VLANs; untagged frames are in VLAN 1
	VLANs     []string `json:"vlans,omitzero" since:"3"`      // tagged on the ports of a VLAN-aware bridge, e.g. 10 and 20-29; empty: 2-4094
	// options of a bond under the kernel's names, e.g. lacp_rate, miimon and primary
	BondOptions map[string]string `json:"bond_options,omitzero" since:"3"`
	// further lines for the interface's stanza, e.g. post-up commands; only with ifupdown and ifupdown2
	IfupdownOptions []string `json:"ifupdown_options,omitzero" since:"3" private:"command" hide:"all"`
}

// HostRoute is a static route of a host.
type HostRoute struct {
	To     string `json:"to" hcl:"label"`  // destination, e.g. 198.51.100.0/24
	Via    string `json:"via,omitzero"`    // gateway; empty: the destination is on the link
	Metric int    `json:"metric,omitzero"` // lower is preferred; 0: the backend's default
}

// Virtual reports whether the interface is created by its configuration.
func (i *HostInterface) Virtual() bool {
	return i.Type == InterfaceBond || i.Type == InterfaceBridge || i.Type == InterfaceVLAN
}

// Lower lists the ports of the interface, or its parent.
func (i *HostInterface) Lower() []string {
	if i.Parent != "" {
		return []string{i.Parent}
	}
	return i.Ports
}

// HasIP reports whether the interface has a static or dynamic address.
func (i *HostInterface) HasIP() bool { return i.HasFamily(false) || i.HasFamily(true) }

// HasFamily reports whether the interface has a static or dynamic IPv6 address, or else IPv4 address.
func (i *HostInterface) HasFamily(v6 bool) bool {
	return v6 && (i.DHCP6 || i.SLAAC) || !v6 && i.DHCP4 ||
		slices.ContainsFunc(i.Prefixes(), func(p netip.Prefix) bool { return p.Addr().Is6() == v6 })
}

// Prefixes returns the static addresses that are valid.
func (i *HostInterface) Prefixes() (out []netip.Prefix) {
	for _, text := range i.Addresses {
		if prefix, err := netip.ParsePrefix(text); err == nil {
			out = append(out, prefix)
		}
	}
	return out
}

// AllRoutes returns the routes, followed by the gateways as default routes.
func (i *HostInterface) AllRoutes() []HostRoute {
	defaults := []HostRoute{{To: "0.0.0.0/0", Via: i.Gateway4}, {To: "::/0", Via: i.Gateway6}}
	return slices.Concat(i.Routes, slices.DeleteFunc(defaults, func(r HostRoute) bool { return r.Via == "" }))
}

func checkInterfaceName(p *problems, field, name string) {
	if !isHostWord(name, "_-.") || len(name) > interfaceNameMax || strings.Trim(name, "0123456789") == "" ||
		slices.Contains([]string{"lo", "all", "default", "none", "regex", "noregex", "renderer"}, name) { // keywords of the backends
		_ = p.add(field, "%q is not a valid interface name", CleanText(name, NameLengthMax)).
			Allow("at most %d letters, digits, '_', '-' and '.', e.g. eno1 or br0", interfaceNameMax)
	}
}

func (i *HostInterface) check(p *problems, at string) {
	kind := cmp.Or(i.Type, InterfaceEthernet)
	checkInterfaceName(p, at+"name", i.Name)
	checkOneOf(p, at+"type", kind, InterfaceEthernet, InterfaceBond, InterfaceBridge, InterfaceVLAN, InterfaceWiFi)
	only := func(field string, set bool, types ...string) {
		if set && !slices.Contains(types, kind) {
			_ = p.add(at+field, "does not apply to the type of %s", CleanText(i.Name, NameLengthMax)).
				Do(`remove it, or set type = "%s"`, strings.Join(types, `" or "`))
		}
	}
	only("ports", len(i.Ports) > 0, InterfaceBond, InterfaceBridge)
	only("mac", i.MAC != "", InterfaceBond, InterfaceBridge)
	only("bond_mode", i.BondMode != "", InterfaceBond)
	only("hash_policy", i.HashPolicy != "", InterfaceBond)
	only("stp", i.STP, InterfaceBridge)
	only("parent", i.Parent != "", InterfaceVLAN)
	only("vlan", i.VLAN != 0, InterfaceVLAN)
	only("ssid", i.SSID != "", InterfaceWiFi)
	only("passphrase_secret", i.PassphraseSecret != "", InterfaceWiFi)
	only("vlan_aware", i.VLANAware, InterfaceBridge)
	only("bond_options", len(i.BondOptions) > 0, InterfaceBond)
	if len(i.VLANs) > 0 && !i.VLANAware {
		_ = p.add(at+"vlans", "needs a bridge with vlan_aware = true")
	}
	checkVLANList(p, at+"vlans", i.VLANs)
	i.checkIfupdownOptions(p, at)
	for _, port := range i.Ports {
		checkInterfaceName(p, at+"ports", port)
	}
	if mac, err := net.ParseMAC(i.MAC); i.MAC != "" && (err != nil || len(mac) != 6 || mac[0]&1 != 0 || slices.Max(mac) == 0) {
		_ = p.add(at+"mac", "is %q", CleanText(i.MAC, NameLengthMax)).Allow("a unicast address, e.g. 02:00:00:12:34:56")
	}
	if i.MTU != 0 && (i.MTU < MTUMin || i.MTU > MTUMax) {
		_ = p.add(at+"mtu", "is %d", i.MTU).Allow("%d to %d", MTUMin, MTUMax)
	}
	i.checkType(p, at)
	i.checkIP(p, at)
}

func (i *HostInterface) checkType(p *problems, at string) {
	switch i.Type {
	case InterfaceBond:
		checkOneOf(p, at+"bond_mode", cmp.Or(i.BondMode, BondModes()[0]), BondModes()...)
		checkOneOf(p, at+"hash_policy", cmp.Or(i.HashPolicy, BondHashPolicies()[0]), BondHashPolicies()...)
		i.checkBondOptions(p, at)
		if len(i.Ports) == 0 {
			_ = p.add(at+"ports", "is empty").Allow("at least one interface in a bond")
		}
	case InterfaceVLAN:
		if checkInterfaceName(p, at+"parent", i.Parent); i.VLAN < 1 || i.VLAN > VLANMax {
			_ = p.add(at+"vlan", "is %d", i.VLAN).Allow("1 to %d", VLANMax)
			return
		}
	case InterfaceWiFi:
		if checkText(p, at+"ssid", i.SSID, ssidBytesMax); i.SSID == "" {
			_ = p.add(at+"ssid", "is missing")
		}
		if i.PassphraseSecret != "" && p.checkSecret("", i.PassphraseSecret) != nil { // not shown: it may be the passphrase
			_ = p.add(at+"passphrase_secret", "is not the name of a secret").Do("store the passphrase with: debvisor secret put NAME")
		}
	}
	if strings.Contains(i.Name, ".") && i.Name != fmt.Sprintf("%s.%d", i.Parent, i.VLAN) { // as ifupdown reads such a name
		_ = p.add(at+"name", "%q has a dot", CleanText(i.Name, NameLengthMax)).
			Allow(`a dot only in the name PARENT.ID of type = "vlan", matching its parent and vlan`)
	}
}

func isUnicast(a netip.Addr) bool {
	return (a.IsGlobalUnicast() || a.IsLinkLocalUnicast()) && a.Zone() == "" && !a.Is4In6()
}

func (i *HostInterface) checkIP(p *problems, at string) {
	bad := func(field, text, allowed string) {
		_ = p.add(at+field, "%q is not valid", CleanText(text, NameLengthMax)).Allow("%s", allowed)
	}
	if !checkHostCount(p, at+"addresses", len(i.Addresses)) || !checkHostCount(p, at+"routes", len(i.Routes)) {
		return
	}
	for _, text := range i.Addresses {
		if prefix, err := netip.ParsePrefix(text); err != nil || !isUnicast(prefix.Addr()) || prefix.Bits() == 0 {
			bad("addresses", text, "an address with its prefix length, e.g. 192.0.2.10/24")
			return
		}
	}
	for index, r := range i.AllRoutes() {
		to, err := netip.ParsePrefix(r.To)
		via, _ := netip.ParseAddr(r.Via) // the zero value is not unicast
		family := map[bool]string{false: "4", true: "6"}[to.Addr().Is6()]
		field := "gateway" + family
		if index < len(i.Routes) {
			field = fmt.Sprintf("routes[%d]", index)
		}
		switch {
		case err != nil || to != to.Masked() || to.Addr().Is4In6():
			bad(field, r.To, "a network, e.g. 198.51.100.0/24")
		case r.Via != "" && (!isUnicast(via) || via.Is6() != to.Addr().Is6()):
			bad(field, r.Via, "an IPv"+family+" address without a prefix length")
		case r.Metric < 0 || r.Metric > routeMetricMax:
			bad(field, fmt.Sprint(r.Metric), fmt.Sprint("a metric from 0 to ", routeMetricMax))
		case !i.HasFamily(to.Addr().Is6()):
			_ = p.add(at+field, "needs an IPv%s address on the same interface", family)
		}
	}
	for _, text := range i.DNS {
		if a, err := netip.ParseAddr(text); err != nil || a.Zone() != "" || !isUnicast(a) && !a.IsLoopback() {
			bad("dns", text, "IP addresses")
		} else if !i.HasFamily(a.Is6()) {
			_ = p.add(at+"dns", "%s needs an address of its IP version on the same interface", text)
		}
	}
	for _, text := range i.Search {
		if !isHostWord(text, "_-.") || !i.HasIP() {
			bad("search", text, "domain names, on an interface that has an address")
		}
	}
}
