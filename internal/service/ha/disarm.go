package ha

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// warnOfResets tells whoever disarms the cluster that the watchdogs stay armed.
func warnOfResets(plan *service.Plan) {
	if fsm.Settings(plan.Before).FailoverOff != "" || fsm.Settings(plan.After).FailoverOff == "" {
		return
	}
	for i := range fsm.Instances.All(plan.After) {
		if i.Guard == api.HALease && i.Owner != "" && i.State != api.InstanceStopped {
			plan.Add(plannote.Warning("watchdog_reset", "the watchdogs stay armed: if the storage of a VM with watchdog HA hangs while its "+
				"host is cut off, the host can reset, with all its VMs; before such work, shut those VMs down, "+
				"or keep a fallback link up").On(api.KindConfig, api.ConfigName))
			return
		}
	}
}
