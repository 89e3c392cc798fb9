package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// AlertMutedBy names what stops the messages about an alert: a silence, or an empty node in maintenance, or a node whose own alert
// explains this one. Empty: nothing does.
func AlertMutedBy(r Reader, a *api.Alert, now time.Time) string {
	return AlertMutedByPermitted(r, a, now, func(*api.Silence) bool { return true })
}

// AlertMutedByPermitted is AlertMutedBy with only the silences that may mute the alert.
func AlertMutedByPermitted(r Reader, a *api.Alert, now time.Time, permitted func(*api.Silence) bool) string {
	for s := range Silences.All(r) {
		if s.Mutes(labelsForSilence(r, s, a), now) && permitted(s) {
			return api.KindSilence + "/" + s.Name
		}
	}
	if a.Labels["event"] == api.EventUpdateFailed && r.ClusterVersion() >= VersionUpdates {
		return "" // the update has itself put the node into maintenance
	}
	node := nodeOfAlert(r, a)
	if node != nil && (a.Kind != api.KindVM && outOfService(r, node) || AlertOutage(r, a, now) != nil) {
		return api.KindNode + "/" + node.Name
	}
	return ""
}

// AlertOutage is the alert about a lost node that explains another alert; nil: there is none.
func AlertOutage(r Reader, a *api.Alert, now time.Time) *api.Alert {
	node := nodeOfAlert(r, a)
	if node == nil || outOfService(r, node) { // nobody gets its alert
		return nil
	}
	return outageOf(r, node, a, now)
}

// reportsOutage is true for the alerts that explain all others of their node.
func reportsOutage(a *api.Alert) bool {
	return a.Labels["event"] == api.EventNodeDown || a.Labels["event"] == api.EventNodeUnmanaged
}

func outageOf(r Reader, node *api.Node, a *api.Alert, now time.Time) *api.Alert {
	if reportsOutage(a) || a.Labels["event"] == api.EventVMsFailedOver && r.ClusterVersion() >= versionRecovered {
		return nil
	}
	for down := range Alerts.By(r, "node_down", node.Name) {
		if down.State == api.AlertFiring || now.Sub(down.ResolvedAt) < nodeReturnGrace {
			return down
		}
	}
	return nil
}

func nodeOfAlert(r Reader, a *api.Alert) *api.Node {
	if vm := VMs.Get(r, a.Object); a.Kind == api.KindVM && vm != nil && Instances.Get(r, vm.ID) != nil {
		return Nodes.Get(r, Instances.Get(r, vm.ID).Owner)
	}
	return Nodes.Get(r, a.Labels["node"])
}

// outOfService reports whether a node is in maintenance and runs no VM. After a failed drain it still does.
func outOfService(r Reader, node *api.Node) bool {
	if node.Maintenance == "" {
		return false
	}
	for i := range Instances.By(r, "owner", node.Name) {
		if vm := VMs.Get(r, i.VM); vm != nil && vm.On() {
			return false
		}
	}
	return true
}

// mutedWhenResolved is stored, so cluster version 2 keeps its rule: maintenance and outages mute regardless of VMs.
func mutedWhenResolved(tx *Tx, a *api.Alert) bool {
	if AlertMutedBy(tx, a, tx.Time) != "" {
		return true
	}
	node := nodeOfAlert(tx, a)
	if node == nil || tx.ClusterVersion() > 2 {
		return false
	}
	return node.Maintenance != "" && a.Kind != api.KindVM || outageOf(tx, node, a, tx.Time) != nil
}
