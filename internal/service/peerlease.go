package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// PeerLeasesActive reports whether peer leases are on, and a watchdog or an open port shows that the cluster has supervisors.
func PeerLeasesActive(view *fsm.View) bool {
	if !fsm.PeerLeasesOn(view) {
		return false
	}
	for node := range fsm.Nodes.All(view) {
		if node.Guard(api.HALease) != "" || node.PeerLease.Port != 0 {
			return true
		}
	}
	return false
}
