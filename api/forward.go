package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// KindForward is the kind of Forward.
const KindForward = "forward"

// Limits of forwards.
const (
	ForwardsMax       = 1024 // of one tenant
	ForwardPortsMax   = 32   // entries in the ports of one forward
	ForwardSourcesMax = 64   // networks in its from list
	NodePortsMax      = 1024 // that the forwards of one tenant open on the nodes
	FloatingRangesMax = 32   // in floating_ranges, and in forward_ports
)

var forwardKind = describe[Forward](
	Kind{Name: KindForward, Plural: "forwards", UserEdits: true, TenantScope: true, Access: AccessWorkload, Since: 3}).
	filtersBy("ports", "from").
	owned()

// Forward makes a VM on a NAT network reachable from outside, at a floating address or at ports of every node. Saving it needs
// the permission to update the VM.
type Forward struct {
	Meta
	VM      string `json:"vm,omitzero" refers:"vm"` // name of the VM; follows a rename, and is empty while the VM is deleted
	VMID    string `json:"vm_id,omitzero" hcl:"-"`  // ID of that VM; set by the cluster
	Address string `json:"address,omitzero"`        // address from floating_ranges, or auto for a free one; empty: the nodes' addresses
	// e.g. tcp/443, udp/5000-5010, tcp/2222:22 for port 22 of the VM, or tcp/auto:22; omitted: all traffic of the address, both ways
	Ports       []string `json:"ports,omitzero"`
	From        []string `json:"from,omitzero"` // client networks that may connect, e.g. 198.51.100.0/24; omitted: all
	Description string   `json:"description,omitzero"`
}

// ForwardAuto stands for an address or a port that the cluster chooses.
const ForwardAuto = "auto"

// ParseAutoPort reads PROTOCOL/auto:TARGET. The result has no First and Last.
func ParseAutoPort(text string) (m PortMapping, ok bool) {
	protocol, target, found := strings.Cut(text, "/"+ForwardAuto+":")
	m.Protocol = protocol
	m.Target, ok = parsePort(target)
	return m, found && ok && (protocol == ProtocolTCP || protocol == ProtocolUDP)
}

// KeepAllocated replaces auto with the address and the ports that the forward has. before is nil for a new one.
func (f *Forward) KeepAllocated(before *Forward) {
	if before == nil {
		return
	}
	if f.Address == ForwardAuto && before.Address != "" {
		f.Address = before.Address
	}
	f.Ports = slices.Clone(f.Ports)
	for i, text := range f.Ports {
		wanted, auto := ParseAutoPort(text)
		at := slices.IndexFunc(before.Ports, func(had string) bool {
			m, _ := ParsePortMapping(had)
			return m.Protocol == wanted.Protocol && m.Target == wanted.Target && !slices.Contains(f.Ports, had)
		})
		if auto && at >= 0 && before.Address == "" && f.Address == "" {
			f.Ports[i] = before.Ports[at]
		}
	}
}

// Allocates reports whether the cluster has yet to choose the address or a port.
func (f *Forward) Allocates() bool {
	return f.Address == ForwardAuto || slices.ContainsFunc(f.Ports, func(text string) bool {
		_, auto := ParseAutoPort(text)
		return auto
	})
}

// NeedsVersion implements Versioned.
func (f *Forward) NeedsVersion() (uint32, string) {
	if f.Allocates() {
		return 7, "an address or port that the cluster chooses"
	}
	return 0, ""
}

// PortMapping is one entry in the ports of a Forward.
type PortMapping struct {
	Protocol    string
	First, Last int // the ports that clients connect to
	Target      int // port of the VM; 0: the same
}

// ParsePortMapping reads PROTOCOL/PORT, PROTOCOL/FIRST-LAST or PROTOCOL/PORT:TARGET.
func ParsePortMapping(text string) (m PortMapping, ok bool) {
	protocol, ports, _ := strings.Cut(text, "/")
	outer, target, mapped := strings.Cut(ports, ":")
	m.Protocol = protocol
	m.First, m.Last, ok = ParsePorts(outer)
	if !ok || protocol != ProtocolTCP && protocol != ProtocolUDP {
		return m, false
	}
	if !mapped {
		return m, true
	}
	m.Target, ok = parsePort(target)
	return m, ok && m.First == m.Last
}

// Overlaps reports whether clients would reach both mappings at one port.
func (m PortMapping) Overlaps(other PortMapping) bool {
	return m.Protocol == other.Protocol && m.First <= other.Last && other.First <= m.Last
}

// String names the ports that clients connect to, e.g. tcp/443.
func (m PortMapping) String() string {
	if m.First == m.Last {
		return fmt.Sprintf("%s/%d", m.Protocol, m.First)
	}
	return fmt.Sprintf("%s/%d-%d", m.Protocol, m.First, m.Last)
}

// Mappings returns the valid entries of Ports.
func (f *Forward) Mappings() (all []PortMapping) {
	for _, text := range f.Ports {
		if m, ok := ParsePortMapping(text); ok {
			all = append(all, m)
		}
	}
	return all
}

// Floating returns Address; the zero value for a forward of node ports.
func (f *Forward) Floating() netip.Addr {
	address, _ := netip.ParseAddr(f.Address)
	return address
}

// Validate implements Object.
func (f *Forward) Validate() error {
	var p problems
	f.check(&p, true)
	checkDescription(&p, f.Description)
	if f.VM != "" {
		p.addErr(CheckName("vm", f.VM))
	}
	if f.Address != ForwardAuto {
		checkFloatingAddress(&p, "address", f.Address)
	}
	f.checkMappings(&p)
	if len(f.From) > ForwardSourcesMax {
		_ = p.add("from", "has %d networks", len(f.From)).Allow("at most %d", ForwardSourcesMax)
		return p.err()
	}
	for _, text := range f.From {
		source, err := netip.ParsePrefix(text)
		if err != nil || source.Masked() != source || source.Addr().Is4In6() {
			_ = p.add("from", "%.64q is not a network", text).Allow("e.g. 198.51.100.0/24, 198.51.100.7/32 or 2001:db8::/32")
		} else if address := f.Floating(); address.IsValid() && address.Is4() != source.Addr().Is4() {
			_ = p.add("from", "%s cannot reach %s", text, address).Allow("networks of the address's IP version")
		}
	}
	return p.err()
}

func (f *Forward) checkMappings(p *problems) {
	if f.Address == "" && len(f.Ports) == 0 {
		_ = p.add("ports", "is required without an address").Allow("e.g. tcp/20022:22")
	}
	if len(f.Ports) > ForwardPortsMax {
		_ = p.add("ports", "has %d entries", len(f.Ports)).Allow("at most %d", ForwardPortsMax)
		return
	}
	var seen []PortMapping
	for _, text := range f.Ports {
		if _, auto := ParseAutoPort(text); auto {
			if f.Address != "" {
				_ = p.add("ports", "%s cannot be combined with an address, all of whose ports are free", text).Allow("e.g. tcp/22")
			}
			continue
		}
		m, ok := ParsePortMapping(text)
		if !ok {
			_ = p.add("ports", "%.64q is not valid", text).Allow("tcp or udp with ports from 1 to 65535, e.g. tcp/443, tcp/2222:22, udp/5000-5010")
			continue
		}
		if slices.ContainsFunc(seen, m.Overlaps) {
			_ = p.add("ports", "%s overlaps an earlier entry", m).Allow("each port once")
		}
		seen = append(seen, m)
	}
}

func canFloat(a netip.Addr) bool { return a.IsGlobalUnicast() && isUnicast(a) }

// checkFloatingAddress requires the canonical form, because addresses are compared as text.
func checkFloatingAddress(p *problems, field, text string) {
	address, err := netip.ParseAddr(text)
	switch {
	case text == "":
	case err != nil || !canFloat(address):
		_ = p.add(field, "is %.64q", text).Allow("a unicast address without a prefix length or port, e.g. 192.0.2.50")
	case address.String() != text:
		_ = p.add(field, "%s is not in canonical form", text).Allow("%s", address)
	}
}

// parseFloatingRange reads FIRST-LAST, a network or one address.
func parseFloatingRange(text string) (Span, bool) {
	if network, err := netip.ParsePrefix(text); err == nil && network.Masked() == network {
		text = network.Addr().String() + "-" + highestAddress(network).String()
	}
	if !strings.Contains(text, "-") {
		text += "-" + text
	}
	span, err := ParseSpan(text)
	return span, err == nil && canFloat(span.First) && canFloat(span.Last)
}

func highestAddress(network netip.Prefix) netip.Addr {
	raw := network.Addr().AsSlice()
	for bit := network.Bits(); bit < 8*len(raw); bit++ {
		raw[bit/8] |= 0x80 >> (bit % 8)
	}
	address, _ := netip.AddrFromSlice(raw)
	return address
}

// FloatingSpans returns the valid ones among floating ranges.
func FloatingSpans(ranges []string) (spans []Span) {
	for _, text := range ranges {
		if span, ok := parseFloatingRange(text); ok {
			spans = append(spans, span)
		}
	}
	return spans
}

func checkFloatingRanges(p *problems, ranges []string) {
	if n := len(ranges); n > FloatingRangesMax {
		_ = p.add("floating_ranges", "has %d ranges", n).Allow("at most %d", FloatingRangesMax)
		return
	}
	for _, text := range ranges {
		if _, ok := parseFloatingRange(text); !ok {
			_ = p.add("floating_ranges", "%.96q is not a range of unicast addresses", text).
				Allow("e.g. 192.0.2.50-192.0.2.99, 192.0.2.64/27, or one address")
		}
	}
}

// AllowsNodePorts reports whether one range of forward_ports has all ports of a mapping.
func (c *Config) AllowsNodePorts(m PortMapping) bool {
	for text := range strings.SplitSeq(c.ForwardPorts, ",") {
		if first, last, ok := ParsePorts(text); ok && first <= m.First && m.Last <= last {
			return true
		}
	}
	return false
}

func (c *Config) checkForwarding(p *problems) {
	checkFloatingAddress(p, "api_address", c.APIAddress)
	checkFloatingRanges(p, c.FloatingRanges)
	if len(c.FloatingRanges) > FloatingRangesMax || c.ForwardPorts == "" {
		return
	}
	for i, text := range strings.Split(c.ForwardPorts, ",") {
		if _, _, ok := ParsePorts(text); !ok || i >= FloatingRangesMax {
			_ = p.add("forward_ports", "is %.64q", c.ForwardPorts).
				Allow("at most %d ports or ranges, e.g. 20000-29999 or 443,20000-29999", FloatingRangesMax)
			return
		}
	}
}
