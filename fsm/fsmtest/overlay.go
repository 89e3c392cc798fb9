package fsmtest

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) nodeNetwork() api.NodeNetwork {
	n := api.NodeNetwork{Bridges: []api.BridgeStatus{{Name: "br0", Uplinks: []string{"eth0"}}}, Stateful: g.chance(2), Reason: g.text()}
	if g.view.ClusterVersion() >= fsm.VersionOverlay && n.Stateful {
		n.OverlayAddress = "192.0.2.1"
		n.UnderlayMTU = 1500
		n.UnderlayType = "bond"
	}
	return n
}

// checkOverlays: every network that spans the cluster has a VNI of its own, and no VNI outlives its network.
func checkOverlays(view *fsm.View) error {
	used := map[int]bool{}
	for o := range fsm.Overlays.All(view) {
		if used[o.VNI] || fsm.Networks.Get(view, o.Name) == nil {
			return fmt.Errorf("VNI %d of network %s is shared or left over", o.VNI, o.Name)
		}
		used[o.VNI] = true
	}
	for n := range fsm.Networks.All(view) {
		if key := api.Key(n.Tenant, n.Name); n.SpansCluster() && fsm.Overlays.Get(view, key) == nil {
			return fmt.Errorf("network %s has no VNI", key)
		}
	}
	return nil
}
