package plugins

import (
	"context"
	"net/netip"
)

// OverlayNetwork is implemented by a Network that can join its private bridges to those of other nodes.
type OverlayNetwork interface {
	// Underlay describes the device that has the address, or CodeUnavailable if no device has it.
	Underlay(ctx context.Context, local netip.Addr) (Underlay, error)

	// Connect makes the tunnels what o says, and removes all others; nil removes all. It skips bridges that do not exist.
	// Tunnels outlive the process. They are unauthenticated, so Protect must be given the overlay for as long as any exists.
	Connect(ctx context.Context, o *Overlay) error

	// ProbePath sends packets of the given sizes, as a guest counts them, to another node and back. It returns the largest
	// size that returned, or 0. Both nodes must have called Connect. It blocks for about a second if packets are lost.
	ProbePath(ctx context.Context, peer netip.Addr, sizes []int) (int, error)
}

// Underlay is the device that carries a node's tunnels.
type Underlay struct {
	MTU  int
	Type string // as the kernel names it, e.g. wireguard
}

// Overlay is one node's part of the networks that span the cluster.
type Overlay struct {
	Local   netip.Addr   // this node's end of the tunnels; zero: unknown, so nothing is accepted
	Nodes   []netip.Addr // of all other nodes, which alone may send into the tunnels
	Tunnels []Tunnel
}

// Tunnel joins one bridge to the overlay.
type Tunnel struct {
	Bridge string
	VNI    int
	MTU    int          // of the network; 0: the kernel's default
	Peers  []netip.Addr // nodes that get broadcasts, and frames for unknown MACs
	Ports  []string     // devices of local guests, which Connect reattaches if they have left the bridge
}
