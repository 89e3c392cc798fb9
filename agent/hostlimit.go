package agent

import (
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// hostLimit is nil before cluster version 7, because nobody can open a port until then.
func hostLimit(view *fsm.View, dns []netip.AddrPort) *plugins.HostLimit {
	if view.ClusterVersion() < fsm.Version7 {
		return nil
	}
	addresses := parseAddresses([]string{fsm.Settings(view).APIAddress})
	for node := range fsm.Nodes.All(view) {
		addresses = append(addresses, parseAddresses([]string{node.Network.OverlayAddress})...)
		for _, text := range []string{node.Address, node.FallbackAddress} {
			if at, err := netip.ParseAddrPort(text); err == nil { // a node with a name reports its IP as the overlay address
				addresses = append(addresses, at.Addr().Unmap())
			}
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return &plugins.HostLimit{DNS: dns, Nodes: slices.Compact(addresses)}
}

// checkHostLimit asks for a pass over the networks only if the addresses of the nodes have changed.
func checkHostLimit(a *Agent) {
	last, now := a.networks.limit.Load(), hostLimit(a.view(), nil)
	if last != nil && now != nil && !slices.Equal(last.Nodes, now.Nodes) {
		a.queue.add(keyNetworks)
	}
}

func hostPorts(n *api.Network) (ports []api.PortMapping) {
	for _, text := range n.HostPorts {
		if m, ok := api.ParsePortMapping(text); ok {
			ports = append(ports, m)
		}
	}
	return ports
}
