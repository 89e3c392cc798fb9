package peerlease

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	config := fsm.Settings(s.View)
	if service.PeerLeasesActive(s.View) && slices.ContainsFunc(s.VMs, func(vm *api.VM) bool { return vm.HA == api.HALease }) {
		s.Add(service.Safeguard{Type: api.RiskHA, Kind: api.KindConfig, Object: &config.Meta, Part: noteCode, Weaker: true,
			Loss: lossOfPeerLeases})
	}
	if s.View != s.Plan.Before {
		return
	}
	for _, node := range forcedOver(s.Plan, s.Reader.Now()) {
		s.Weaken(api.RiskHA, api.KindNode, &node.Meta, "it is unmanaged, and this change makes it fail over now")
	}
}

func lossOfPeerLeases(after *fsm.View) string {
	if fsm.PeerLeasesOn(after) { // only the VMs have changed
		return ""
	}
	return withoutPeerLeases
}

// forcedOver lists the unmanaged nodes that fail over with the settings after a plan, but not with those before it.
func forcedOver(plan *service.Plan, now time.Time) (nodes []*api.Node) {
	for node := range fsm.Nodes.All(plan.After) {
		if node.Unmanaged() && failsOver(plan.After, node.Absence, now) && !failsOver(plan.Before, node.Absence, now) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// failsOver reports whether the leader ends the lease of a node with that absence, given the settings in view.
func failsOver(view *fsm.View, absence *api.Absence, now time.Time) bool {
	due := absence.Failover != "" || now.Sub(absence.Since) >= fsm.Settings(view).UnmanagedFor()
	return due && fsm.FailoverOff(view) == ""
}
