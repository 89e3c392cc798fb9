// Package floating is the data path of forwards and of the cluster address. It adds addresses to a host's interfaces, announces
// them, and translates connections in an nftables table of its own. All of it stays in the kernel when the process ends.
//
// A floating address has a full-length prefix and is deprecated, so the host never chooses it as the source of its own traffic.
// That also distinguishes it from the host's addresses.
package floating

import (
	"net/netip"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Spec is everything that one node forwards.
type Spec struct {
	Forwards  []Forward
	Elsewhere []netip.Addr  // floating addresses on other nodes, which guests may reach
	Bridges   []string      // of NAT networks
	Self      netip.Addr    // this node's address in the cluster
	Nodes     []netip.Addr  // those of all nodes
	Cluster   netip.Addr    // the cluster address; zero: there is none
	LeaseLeft time.Duration // of this node
}

// Forward leads to a guest on this node, or to another node.
type Forward struct {
	Key     string
	Address netip.Addr        // zero: the node's own addresses
	Leased  bool              // Address expires with the node's lease
	Ports   []api.PortMapping // none: all traffic
	From    []netip.Prefix    // none: all clients
	Guests  []netip.Prefix    // the guest's addresses, with the lengths of their subnets
	Relay   netip.Addr        // the node that has the guest, instead of Guests

	uplink string // the interface that has Address
}

func (s *Spec) empty() bool { return len(s.Forwards) == 0 && len(s.Elsewhere) == 0 }

// held lists the floating addresses of this node.
func (s *Spec) held() (all []netip.Addr) {
	for i := range s.Forwards {
		if address := s.Forwards[i].Address; address.IsValid() {
			all = append(all, address)
		}
	}
	return all
}

// entrances lists the addresses at which any node has its node ports.
func (s *Spec) entrances() []netip.Addr {
	if !s.Cluster.IsValid() {
		return s.Nodes
	}
	return append(slices.Clone(s.Nodes), s.Cluster)
}

// opens reports whether m is one of the node ports.
func (s *Spec) opens(m api.PortMapping) bool {
	return slices.ContainsFunc(s.Forwards, func(f Forward) bool { return !f.Address.IsValid() && slices.Contains(f.Ports, m) })
}

// targets has at most one address of each IP version.
func (f *Forward) targets() (all []netip.Addr) {
	if f.Relay.IsValid() {
		return []netip.Addr{f.Relay}
	}
	for _, guest := range f.Guests {
		all = append(all, guest.Addr())
	}
	return all
}

// targetPort is 0 if the port stays the same. A relay leaves the mapping to the guest's node.
func (f *Forward) targetPort(m api.PortMapping) int {
	if f.Relay.IsValid() {
		return 0
	}
	return m.Target
}
