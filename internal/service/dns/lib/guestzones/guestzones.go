// Package guestzones decides which hosted zones the guests of a network resolve through their node.
package guestzones

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Of selects the tenant's zones that a network's guests may query, by domain. An isolated network of one node has no name server
// unless a zone lists it, because a guest with a second interface might prefer that server to one that resolves every name.
func Of(network *api.Network, ofTenant iter.Seq[*api.DNSZone]) map[string]*api.DNSZone {
	if !network.Local() || len(network.Subnets) == 0 {
		return nil
	}
	zones := map[string]*api.DNSZone{}
	wanted := network.Driver == api.NetworkNAT || network.SpansCluster()
	for z := range ofTenant {
		if mayQuery(network, z) && !strings.Contains(z.Domain, "/") { // dnsmasq cannot express the slash of RFC 2317
			zones[z.Domain] = z
			wanted = wanted || slices.Contains(z.Networks, network.Name)
		}
	}
	if !wanted {
		return nil
	}
	return zones
}

// mayQuery requires a whole subnet in allow_query, because the guests of a network cannot be distinguished.
func mayQuery(network *api.Network, z *api.DNSZone) bool {
	for _, text := range z.AllowQuery {
		allowed, _ := netip.ParsePrefix(text) // an invalid prefix contains nothing
		for _, subnet := range network.Prefixes() {
			if allowed.Bits() <= subnet.Bits() && allowed.Contains(subnet.Addr()) {
				return true
			}
		}
	}
	return len(z.AllowQuery) == 0
}
