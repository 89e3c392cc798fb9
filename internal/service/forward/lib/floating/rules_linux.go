package floating

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// forwardMark is the connection mark that the rules of NAT networks accept; package bridge has the same constant.
const forwardMark = 0x64766677

// chain is the lines of one nftables chain.
type chain []string

func (c *chain) add(format string, args ...any) { *c = append(*c, fmt.Sprintf(format, args...)) }

// addFor adds a rule for each IP version among the destinations.
func (c *chain) addFor(destinations []netip.Addr, rule string) {
	for _, version := range []string{"ip", "ip6"} {
		if set := addressSet(destinations, version); set != "" {
			c.add("%s daddr %s %s", version, set, rule)
		}
	}
}

func versionOf(a netip.Addr) string {
	if a.Is4() {
		return "ip"
	}
	return "ip6"
}

// setOf returns an anonymous set; empty without elements.
func setOf(elements []string) string {
	if len(elements) == 0 {
		return ""
	}
	slices.Sort(elements)
	return "{ " + strings.Join(slices.Compact(elements), ", ") + " }"
}

func addressSet(all []netip.Addr, version string) string {
	var elements []string
	for _, a := range all {
		if versionOf(a) == version {
			elements = append(elements, a.String())
		}
	}
	return setOf(elements)
}

// networkSet omits networks that others contain, because the intervals of a set must not overlap.
func networkSet(all []netip.Prefix, version string) string {
	var elements []string
	for _, p := range all {
		contained := slices.ContainsFunc(all, func(other netip.Prefix) bool { return other.Bits() < p.Bits() && other.Overlaps(p) })
		if versionOf(p.Addr()) == version && !contained {
			elements = append(elements, p.String())
		}
	}
	return setOf(elements)
}

// ruleset replaces the table in one transaction.
func ruleset(table string, s *Spec) string {
	var b strings.Builder
	fmt.Fprintf(&b, "table inet %[1]s\ndelete table inet %[1]s\n", table)
	if s.empty() {
		return b.String()
	}
	write := func(name string, c chain) {
		fmt.Fprintf(&b, "\tchain %s {\n\t\t%s\n\t}\n", name, strings.Join(c, "\n\t\t"))
	}
	fmt.Fprintf(&b, "table inet %s {\n", table)
	write("forwards", s.translations())
	write("prerouting", s.prerouting())
	write("output", chain{"type nat hook output priority -100; policy accept;", "fib daddr type local jump forwards"})
	write("postrouting", s.postrouting())
	write("input", s.input())
	b.WriteString("}\n")
	return b.String()
}

func (s *Spec) prerouting() chain {
	c := chain{"type nat hook prerouting priority -100; policy accept;", "fib daddr type local goto forwards"}
	var bridges []string
	for _, name := range s.Bridges {
		bridges = append(bridges, strconv.Quote(name))
	}
	if guests := setOf(bridges); guests != "" {
		// A guest's own node applies the from list. After masquerading, the next node would take the guest for a relay.
		c.addFor(s.entrances(), "iifname "+guests+" goto forwards")
		c.addFor(s.Elsewhere, fmt.Sprintf("iifname %s ct mark set %#x", guests, forwardMark))
	}
	return c
}

func (s *Spec) translations() chain {
	floating := chain{"ip daddr 127.0.0.0/8 return", "ip6 daddr { ::1, fe80::/10 } return"}
	var nodePorts chain
	for i := range s.Forwards {
		f := &s.Forwards[i]
		for _, target := range f.targets() {
			if f.Address.IsValid() {
				s.translate(&floating, f, target)
			} else {
				s.translate(&nodePorts, f, target)
			}
		}
	}
	floating.addFor(s.held(), "return") // a floating address has no node ports
	return slices.Concat(floating, nodePorts)
}

func (s *Spec) translate(c *chain, f *Forward, target netip.Addr) {
	version := versionOf(target)
	destination := "meta nfproto ipv6"
	if f.Address.IsValid() {
		destination = fmt.Sprintf("%s daddr %s", version, f.Address)
	} else if target.Is4() {
		destination = "meta nfproto ipv4"
	}
	mappings := f.Ports
	if len(mappings) == 0 {
		mappings = []api.PortMapping{{}}
	}
	for _, m := range mappings {
		match := destination
		if m.Protocol != "" {
			match += " " + strings.Replace(m.String(), "/", " dport ", 1)
		}
		to := target.String()
		if port := f.targetPort(m); port != 0 {
			to = netip.AddrPortFrom(target, uint16(port)).String() // #nosec G115 -- a validated port
		}
		for _, client := range s.clients(f, version) {
			c.add("%s %s ct mark set %#x dnat %s to %s", match, client, forwardMark, version, to)
		}
		if len(f.From) > 0 {
			c.add("%s drop", match)
		}
	}
}

// clients returns the matches of which one must hold for a connection.
func (s *Spec) clients(f *Forward, version string) (matches []string) {
	if len(f.From) == 0 {
		return []string{""}
	}
	if allowed := networkSet(f.From, version); allowed != "" {
		matches = append(matches, version+" saddr "+allowed)
	}
	relays := addressSet(s.Nodes, version)
	if !f.Address.IsValid() && relays != "" && s.Self.IsValid() && versionOf(s.Self) == version {
		matches = append(matches, fmt.Sprintf("%[1]s saddr %[2]s %[1]s daddr %[3]s", version, relays, s.Self))
	}
	return matches
}

// postrouting runs before the masquerading of NAT networks, which has priority 100.
func (s *Spec) postrouting() chain {
	c := chain{"type nat hook postrouting priority 90; policy accept;"}
	translated := fmt.Sprintf("ct mark %#x ct status dnat", forwardMark)
	if relays := addressSet(s.Nodes, versionOf(s.Self)); s.Self.IsValid() && relays != "" {
		c.add("%[1]s daddr %[2]s %[3]s snat %[1]s to %[4]s", versionOf(s.Self), relays, translated, s.Self)
	}
	for i := range s.Forwards {
		f := &s.Forwards[i]
		for _, guest := range f.Guests {
			version := versionOf(guest.Addr())
			// Hairpin: the guest would answer a neighbor directly, and the answer would not be translated.
			c.add("%[1]s saddr %[2]s %[1]s daddr %[3]s %[4]s masquerade", version, guest.Masked(), guest.Addr(), translated)
			if len(f.Ports) == 0 {
				c.add("%[1]s saddr %[2]s oifname %[3]q snat %[1]s to %[4]s", version, guest.Addr(), f.uplink, f.Address)
			}
		}
	}
	return c
}

// input keeps the host's own services off the floating addresses.
func (s *Spec) input() chain {
	c := chain{"type filter hook input priority 0; policy accept;", "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"}
	c.add("ct mark %#x ct direction reply accept", forwardMark)
	c.addFor(s.held(), "drop")
	return c
}
