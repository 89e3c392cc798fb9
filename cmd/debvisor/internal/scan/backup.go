package scan

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// lockedBackups finds the VMs whose backups one stolen key could delete.
func (s *scanner) lockedBackups(ctx context.Context, r *Result) {
	locked := map[string]bool{}
	for _, store := range list[api.BackupStore](ctx, s, r, api.KindBackupStore) {
		locked[store.Name] = store.Lock > 0
	}
	policies := list[api.BackupPolicy](ctx, s, r, api.KindBackupPolicy)
	if len(r.Unknown) > 0 { // a hidden policy may cover any VM
		return
	}
	for _, vm := range list[api.VM](ctx, s, r, api.KindVM) {
		locks := func(p api.BackupPolicy) bool {
			return p.Tenant == vm.Tenant && !p.Disabled && p.Covers(&vm) && (locked[p.Store] || locked[p.CopyTo])
		}
		needsBackups := len(vm.Disks) > 0 && !vm.Temporary() && !vm.ExcludedFrom(api.AllPolicies)
		if needsBackups && !slices.ContainsFunc(policies, locks) {
			r.fail(api.KindVM+"/"+api.Key(vm.Tenant, vm.Name), "no policy backs it up to a store with a lock",
				"Cover it with a backup policy, and run: debvisor backup-store set STORE --lock 7d")
		}
	}
}
