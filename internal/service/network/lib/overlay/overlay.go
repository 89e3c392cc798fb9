// Package overlay has the rules about addresses and packet sizes that agents and the checks of networks share.
package overlay

import (
	"iter"
	"net/netip"

	"github.com/debvisor/debvisor/api"
)

const ethernetMTU = 1500

// Address is a node's end of the tunnels; zero if the node is nil or has reported none.
func Address(node *api.Node) netip.Addr {
	if node == nil {
		return netip.Addr{}
	}
	ip, _ := netip.ParseAddr(node.Network.OverlayAddress) // zero after an error
	return ip.WithZone("").Unmap()
}

// Overhead is the bytes that a tunnel to the address adds to a guest's packet: Ethernet, VXLAN, UDP and IP headers.
func Overhead(address netip.Addr) int {
	if address.Is6() {
		return 14 + 8 + 8 + 40
	}
	return 14 + 8 + 8 + 20
}

// DefaultMTU is the MTU of a network that sets none: the largest that fits the underlay of every node, up to 1500.
func DefaultMTU(nodes iter.Seq[*api.Node]) int {
	mtu := ethernetMTU
	for node := range nodes {
		if node.Network.UnderlayMTU > 0 {
			mtu = min(mtu, node.Network.UnderlayMTU-Overhead(Address(node)))
		}
	}
	return max(mtu, api.MTUMin)
}
