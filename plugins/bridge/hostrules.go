package bridge

import (
	"net/netip"
	"strings"

	"github.com/debvisor/debvisor/plugins"
)

// input writes what the guests of private networks reach on this machine. The rules match the bridge, and so cover every address
// of the machine. Only replies pass by their connection, so closing a port also ends the connections to it.
func (w *writer) input(networks []plugins.NetworkSpec, limit *plugins.HostLimit) {
	w.open("chain input")
	defer w.shut()
	w.line("type filter hook input priority 0; policy accept;")
	for _, n := range networks {
		if n.NAT && limit == nil {
			continue
		}
		w.line("iifname %q udp dport { 67, 547 } accept", n.Bridge)
		w.gatewayDNS(n)
		w.line("iifname %q meta l4proto { icmp, icmpv6 } accept", n.Bridge)
		w.line("iifname %q ct direction reply accept", n.Bridge)
		if n.NAT {
			w.hostedDNS(n, limit.DNS)
			for _, match := range hostPorts(n) {
				w.line("iifname %q %s accept", n.Bridge, match)
			}
		}
		w.line("iifname %q drop", n.Bridge)
	}
}

// gatewayDNS admits queries to the network's own server, but not to a resolver on another address of the host.
func (w *writer) gatewayDNS(n plugins.NetworkSpec) {
	if !servesDNS(n) {
		return
	}
	for _, g := range n.Gateways {
		w.line("iifname %q %s daddr %s meta l4proto { tcp, udp } th dport 53 accept", n.Bridge, familyOf(g.Addr()), g.Addr())
	}
}

func (w *writer) hostedDNS(n plugins.NetworkSpec, listeners []netip.AddrPort) {
	for _, at := range listeners {
		destination := "== " + at.Addr().WithZone("").String()
		if at.Addr().IsUnspecified() {
			destination = "!= " + at.Addr().WithZone("").String() // any address of that IP version
		}
		w.line("iifname %q %s daddr %s meta l4proto { tcp, udp } th dport %d accept", n.Bridge, familyOf(at.Addr()), destination, at.Port())
	}
}

// otherNodes gives a guest the same ports on every node, wherever it runs, and whether or not their addresses are public. ICMP
// and DNS continue to the rules for any other destination.
func (w *writer) otherNodes(n plugins.NetworkSpec, nodes []netip.Addr) {
	for _, set := range addressSets(nodes) {
		for _, match := range hostPorts(n) {
			w.line("iifname %q %s daddr %s %s accept", n.Bridge, set.family, set.elements, match)
		}
		w.line("iifname %q %s daddr %s meta l4proto { tcp, udp } th dport != 53 drop", n.Bridge, set.family, set.elements)
		w.line("iifname %q %s daddr %s meta l4proto != { tcp, udp, icmp, icmpv6 } drop", n.Bridge, set.family, set.elements)
	}
}

// hostPorts returns one match for each open port or range.
func hostPorts(n plugins.NetworkSpec) (matches []string) {
	for _, m := range n.HostPorts {
		matches = append(matches, strings.Replace(m.String(), "/", " dport ", 1))
	}
	return matches
}
