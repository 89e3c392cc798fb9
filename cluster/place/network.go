package place

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

func hasNetworks(r *request, h *host) bool {
	for i := range r.vm.NICs {
		if whyNIC(r, h, &r.vm.NICs[i]) != "" {
			return false
		}
	}
	return true
}

func whyNetworks(r *request, h *host) string {
	return whyEach(r.vm.NICs, func(nic *api.NIC) string { return whyNIC(r, h, nic) })
}

// whyNIC is all that the node lacks for an interface, or "". A network that is not in
// the picture asks for nothing: that it is missing is said elsewhere.
func whyNIC(r *request, h *host, nic *api.NIC) string {
	found, key := &h.row.Network, api.Key(r.vm.Tenant, nic.Network)
	why := ""
	add := func(kind, name, reason string) {
		if why != "" {
			why += "; "
		}
		why += kind + " " + name + ": " + reason
	}
	if n := r.c.networks[key]; n != nil {
		if reason := whyNetwork(n, found); reason != "" {
			add("network", nic.Network, reason)
		}
	}
	for _, p := range found.Problems {
		if p.Network == key {
			add("network", nic.Network, p.Reason)
		}
	}
	if len(nic.Firewalls) > 0 && !found.Stateful {
		add("firewall", nic.Firewalls[0], cmp.Or(found.Reason, "the node has not reported firewall support yet"))
	}
	return why
}

func whyNetwork(n *api.Network, found *api.NodeNetwork) string {
	if n.Bridge == "" {
		return ""
	}
	bridge, there := found.Bridge(n.Bridge)
	switch {
	case slices.Contains(found.Devices, n.Bridge):
		return fmt.Sprintf("device %s on the node is not a bridge", n.Bridge)
	case !there && n.Driver == api.NetworkVLAN:
		return fmt.Sprintf("the node has no bridge %s to carry VLAN %d", n.Bridge, n.VLAN)
	case n.Uplink && !there:
		return fmt.Sprintf("the node has no bridge %s", n.Bridge)
	case n.Uplink && len(bridge.Uplinks) == 0:
		return fmt.Sprintf("bridge %s on the node has no uplink", n.Bridge)
	}
	return ""
}
