package api

import (
	"crypto/sha256"
	"fmt"
)

// Values of a network's span.
const (
	SpanNode    = "node"    // each node has its own copy of the network
	SpanCluster = "cluster" // VXLAN joins the copies
)

// The overlay's share of a host's VXLAN traffic. Other VXLAN network identifiers (VNIs) are left to the host's own tunnels.
const (
	OverlayPort     = 4789     // UDP
	OverlayProbeVNI = 0xd00000 // carries the probes between nodes; networks get the VNIs above it
	OverlayVNIMax   = 0xdfffff
)

// Overlay holds the VNI of a network that spans the cluster, or once did. Its name is the network's key. It is a separate row,
// so that no file, revert or copy from another region can set it.
type Overlay struct {
	Meta
	VNI int `json:"vni"`
}

// Validate implements Object.
func (o *Overlay) Validate() error { return nil }

// NetworkCheck is the result of probing the paths of a network between nodes.
type NetworkCheck struct {
	Network string        `json:"network"` // tenant/name
	State   string        `json:"state"`   // ok, failing or unknown
	Summary string        `json:"summary"`
	VNI     int           `json:"vni,omitzero"` // VXLAN network identifier
	MTU     int           `json:"mtu,omitzero"` // MTU of the guests, and size of the probes
	Paths   []NetworkPath `json:"paths,omitzero"`
}

// NetworkPath is the result of a round trip between two nodes.
type NetworkPath struct {
	From   string `json:"from"`
	To     string `json:"to"`
	State  string `json:"state"`           // ok, failing or unknown
	Reason string `json:"reason,omitzero"` // why the state is not ok
}

// SpansCluster reports whether the overlay connects the network's guests on different nodes.
func (n *Network) SpansCluster() bool { return n.Span == SpanCluster }

// GatewayMAC is the MAC of a Local network's bridge. All nodes use it, so a migrated guest's neighbor cache stays valid.
func (n *Network) GatewayMAC() string {
	sum := sha256.Sum256([]byte("gateway/" + n.ID))
	return fmt.Sprintf("02:%02x:%02x:%02x:%02x:%02x", sum[0], sum[1], sum[2], sum[3], sum[4])
}

func (n *Network) checkSpan(p *problems) {
	checkOneOf(p, "span", n.Span, "", SpanNode, SpanCluster)
	if n.Span != "" && !n.Local() {
		_ = p.add("span", "cannot be set with driver %s", n.Driver).Allow("drivers %s, %s", NetworkIsolated, NetworkNAT)
	}
}
