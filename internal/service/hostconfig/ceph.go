package hostconfig

import (
	"context"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// CephGate makes rollouts of host configurations and networks wait as an update without a reboot does. Ceph judges each host as if
// all others stayed up, so a host with its daemons also waits for the other hosts that change.
func CephGate(ceph service.CephAsker) func(ctx context.Context, view *fsm.View, node string, batch []string) string {
	return func(ctx context.Context, view *fsm.View, node string, batch []string) string {
		verdict := ceph.AskCeph(ctx, node)
		if obstacle := verdict.UpdateObstacle(false); obstacle != "" {
			return "waiting for Ceph: " + obstacle
		}
		if verdict.HasDaemons && (len(batch) > 0 || hostChanging(view)) {
			return "waiting for other hosts, because this one runs Ceph daemons"
		}
		return ""
	}
}

func hostChanging(view *fsm.View) bool {
	for s := range fsm.HostStates.All(view) {
		if s.Busy() {
			return true
		}
	}
	for u := range fsm.NodeUpdates.All(view) {
		if fsm.NodeUpdating(view, u.Name) {
			return true
		}
	}
	return false
}
