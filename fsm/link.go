package fsm

import (
	"net/netip"

	"github.com/debvisor/debvisor/api"
)

// NodeFallback is the body of node.fallback.
type NodeFallback struct {
	Node    string `json:"node"`
	Address string `json:"address,omitzero"` // IP:port; empty: the node has none
}

// ReportFallback records where a node listens in the fallback network. It needs no lease, because a node may need
// that link to get one.
var ReportFallback = transition("node.fallback", Nodes, func(tx *Tx, in NodeFallback) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
	}
	if in.Address != "" && !inFallbackNetwork(tx, in.Address) {
		return nil, api.Errorf(api.CodeConflict, "%.64q is not in the fallback network", in.Address).
			On(api.KindNode, in.Node)
	}
	n := *have
	n.FallbackAddress = in.Address
	return Nodes.put(tx, n), nil
}).forAgents().from(versionFallbackLink)

// FallbackAddress returns where a node listens in the current fallback network; empty: nowhere.
func FallbackAddress(r Reader, n *api.Node) string {
	if n == nil || n.FallbackAddress == "" || !inFallbackNetwork(r, n.FallbackAddress) {
		return ""
	}
	return n.FallbackAddress
}

func inFallbackNetwork(r Reader, address string) bool {
	subnet, _ := netip.ParsePrefix(Settings(r).FallbackNetwork) // an empty one contains nothing
	at, err := netip.ParseAddrPort(address)
	return err == nil && at.String() == address && subnet.Contains(at.Addr())
}
