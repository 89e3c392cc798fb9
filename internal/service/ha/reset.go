package ha

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const notSetUpFallbackLink = "fallback_link_not_set_up"

// judgeResets never fails, because only the administrator knows whether the storage and the cluster share a switch.
func judgeResets(r *service.Report) {
	if fsm.Settings(r.View).FallbackNetwork != "" || fsm.Nodes.Len(r.View) < 2 {
		return
	}
	for vm := range r.VMs() {
		if mode(vm) == api.HALease && usesSharedPool(r.View, vm) {
			c := r.Check(r.Cluster(), notSetUpFallbackLink)
			c.Missing("there is no fallback link, and VMs with watchdog HA use network storage: if it hangs together with " +
				"the cluster network, e.g. while a switch restarts, their hosts can reset with all their VMs")
			c.Do("cluster set --fallback-network SUBNET")
			return
		}
	}
}

func usesSharedPool(view *fsm.View, vm *api.VM) bool {
	for _, d := range vm.Disks {
		if pool := poolOf(view, vm, d); pool != nil && pool.SeenByAll() {
			return true
		}
	}
	return false
}
