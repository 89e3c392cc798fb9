package forward

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// blockedPort names a port of the VM at which its firewalls admit none of the forward's clients; empty: there is none.
func blockedPort(view *fsm.View, f *api.Forward, nic api.NIC) string {
	if len(nic.Firewalls) == 0 {
		return ""
	}
	var rules []api.FirewallRule
	for _, name := range nic.Firewalls {
		if firewall := fsm.Firewalls.Get(view, api.Key(f.Tenant, name)); firewall != nil {
			rules = append(rules, firewall.Rules...)
		}
	}
	rules = slices.DeleteFunc(rules, func(r api.FirewallRule) bool { return r.Direction != api.Ingress || !admitsAClient(r, f) })
	for _, m := range f.Mappings() {
		inside := api.PortMapping{Protocol: m.Protocol, First: cmp.Or(m.Target, m.First), Last: cmp.Or(m.Target, m.Last)}
		if !slices.ContainsFunc(rules, func(r api.FirewallRule) bool { return admitsAPort(r, inside) }) {
			return inside.String()
		}
	}
	return ""
}

// admitsAClient is false only if that is certain. A guest may see the clients of node ports at the address of a node.
func admitsAClient(rule api.FirewallRule, f *api.Forward) bool {
	if len(rule.CIDRs) == 0 || len(rule.Groups) > 0 || len(f.From) == 0 || f.Address == "" {
		return true
	}
	for _, cidr := range rule.CIDRs {
		admitted, _ := netip.ParsePrefix(cidr) // both lists are validated
		for _, from := range f.From {
			if clients, _ := netip.ParsePrefix(from); clients.Overlaps(admitted) {
				return true
			}
		}
	}
	return false
}

func admitsAPort(rule api.FirewallRule, ports api.PortMapping) bool {
	if !slices.Contains([]string{"", api.ProtocolAny, ports.Protocol}, rule.Protocol) {
		return false
	}
	return len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, func(text string) bool {
		first, last, _ := api.ParsePorts(text)
		return first <= ports.Last && ports.First <= last
	})
}
