package tenant

import (
	"cmp"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

func planNotes(c service.Caller, plan *service.Plan) error {
	activates := plan.Before.ClusterVersion() < fsm.Version7 && plan.After.ClusterVersion() >= fsm.Version7
	if activates {
		for t := range fsm.Tenants.All(plan.After) {
			noteExcess(plan, t)
		}
	}
	for _, change := range plan.Changes {
		t := fsm.Tenants.Get(plan.After, change.Key)
		if change.Kind != api.KindTenant || t == nil {
			continue
		}
		was := cmp.Or(fsm.Tenants.Get(plan.Before, change.Key), &api.Tenant{})
		noteSuspension(plan, was, t)
		noteMissingStorage(plan, t)
		if !slices.Equal(diskQuotas(was), diskQuotas(t)) {
			noteExcess(plan, t)
		}
		if *cmp.Or(was.Ceiling, &api.RateCeiling{}) != *cmp.Or(t.Ceiling, &api.RateCeiling{}) {
			noteCeiling(c, plan, t)
		}
	}
	return nil
}

func noteSuspension(plan *service.Plan, was, t *api.Tenant) {
	if was.Suspension == nil && t.Suspension != nil {
		plan.Add(plannote.Info("suspension", "the jobs of tenant %s stop, and its users can only read the reason and their costs; "+
			"its backups, snapshots and trash do not expire", t.Name).On(api.KindTenant, t.Name))
	}
}

// diskQuotas lists the quotas of the pools, and that of all disks without a name.
func diskQuotas(t *api.Tenant) []api.PoolQuota {
	quota := cmp.Or(t.Quota, &api.Quota{})
	if quota.DiskBytes == nil {
		return quota.Pools
	}
	return append([]api.PoolQuota{{DiskBytes: *quota.DiskBytes}}, quota.Pools...)
}

// noteExcess names the disk quotas that a tenant is above.
func noteExcess(plan *service.Plan, t *api.Tenant) {
	if t.Quota == nil || plan.After.ClusterVersion() < fsm.Version7 {
		return
	}
	total, pools := fsm.SpaceUsageOf(plan.After, fsm.Subtree(plan.After, t.Name)...)
	note := func(quota string, used api.SpaceUsage, most int64) {
		if used.Total() > most {
			plan.Add(plannote.Warning("above_quota", "tenant %s is above its %s of %s, with %s of volumes, images, snapshots and trash; "+
				"it keeps all of that, but gets no new ones", t.Name, quota, api.FormatSize(most), api.FormatSize(used.Total())).
				On(api.KindTenant, t.Name))
		}
	}
	if t.Quota.DiskBytes != nil {
		note("disk quota", total, *t.Quota.DiskBytes)
	}
	for _, quota := range t.Quota.Pools {
		note("quota for pool "+quota.Name, pools[quota.Name], quota.DiskBytes)
	}
}

// noteMissingStorage warns instead of refusing, because an apply creates tenants before pools and stores.
func noteMissingStorage(plan *service.Plan, t *api.Tenant) {
	missing := map[string]bool{}
	pools := slices.Clone(t.Pools)
	for _, quota := range cmp.Or(t.Quota, &api.Quota{}).Pools {
		pools = append(pools, quota.Name)
	}
	for _, name := range pools {
		missing["pool "+name] = fsm.Pools.Get(plan.After, name) == nil
	}
	for _, name := range t.BackupStores {
		missing["backup store "+name] = fsm.BackupStores.Get(plan.After, name) == nil
	}
	for _, what := range slices.Sorted(maps.Keys(missing)) {
		if missing[what] {
			plan.Add(plannote.Warning("storage_missing", "tenant %s names %s, which does not exist", t.Name, what).On(api.KindTenant, t.Name))
		}
	}
}

// noteCeiling names the VMs whose rates change, and those whose hypervisor cannot limit them.
func noteCeiling(c service.Caller, plan *service.Plan, t *api.Tenant) {
	var changed, exempt []string
	for _, tenant := range fsm.Subtree(plan.After, t.Name) {
		for vm := range fsm.VMs.Prefix(plan.After, tenant+"/") {
			key := api.Key(vm.Tenant, vm.Name)
			switch {
			case !c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed:
			case !vm.Supports(api.CapIOLimits) && t.Ceiling != nil:
				exempt = append(exempt, key)
			case !slices.Equal(fsm.Throttled(plan.Before, vm).RateLimits(), fsm.Throttled(plan.After, vm).RateLimits()):
				changed = append(changed, key)
			}
		}
	}
	if len(changed) > 0 {
		plan.Add(plannote.Info("ceiling", "these VMs get other disk or network limits, also while they run: %s", service.FirstOf(changed)).
			On(api.KindTenant, t.Name))
	}
	if len(exempt) > 0 {
		plan.Add(plannote.Warning("ceiling", "Xen cannot limit these VMs: %s", service.FirstOf(exempt)).On(api.KindTenant, t.Name))
	}
}
