package san

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{api.KindPool: judgePools},
		PlanNotes:  planNotes,
		Advise:     advise,
	}
}

func planNotes(_ service.Caller, plan *service.Plan) error {
	for group := range fsm.SANGroups.All(plan.After) {
		if fsm.SANGroups.Get(plan.Before, group.Name) == nil {
			plan.Add(plannote.Info("san_group",
				"volume group %s must exist on all nodes of the pool, and nothing else may change it from now on; no LUN is formatted",
				fsm.Pools.Get(plan.After, group.Name).Place()).On(api.KindPool, group.Name))
		}
		if givesUpHosts(plan) {
			plan.Add(plannote.Warning("san_unfenced", "the missing hosts must be powered off: VMs that still run there would corrupt pool %s",
				group.Name).On(api.KindPool, group.Name))
		}
	}
	return nil
}

// givesUpHosts reports whether the plan ends a restored cluster's wait for former hosts.
func givesUpHosts(plan *service.Plan) bool {
	before := fsm.PendingRestore(plan.Before)
	after := fsm.PendingRestore(plan.After)
	return before != nil && len(before.Awaited) > 0 && (after == nil || len(after.Awaited) < len(before.Awaited))
}

// advise replaces the advice to delete snapshots, which frees nothing in a volume group, and keeps LVM commands within a maintenance.
func advise(view *fsm.View, c *service.Condition) {
	filling := c.Code == api.EventPoolFilling || c.Code == api.EventPoolFull
	if c.Kind == api.KindPool && filling && fsm.SANGroups.Get(view, c.Name) != nil {
		c.Manually("Purge the trash, or move volumes to another pool. To add space, first put the pool into maintenance, " +
			"and then extend its volume group on one host.")
	}
}
