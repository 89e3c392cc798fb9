package backup

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Status reports the protection of the VMs that the caller may read, in the tenants that includes selects.
func Status(c service.Caller, view *fsm.View, includes func(tenant string) bool) api.BackupStatus {
	status := api.BackupStatus{VMs: []api.VMBackupStatus{}, Stores: []api.StoreBackupStatus{}}
	for p := range fsm.BackupPolicies.All(view) {
		if !includes(p.Tenant) {
			continue
		}
		key := api.Key(p.Tenant, p.Name)
		if !c.Sees(api.KindBackupPolicy, key) {
			continue
		}
		for _, warning := range service.Warnings(c, view, api.KindBackupPolicy, p) {
			status.Warnings = append(status.Warnings, api.KindBackupPolicy+" "+key+": "+warning)
		}
	}
	evidence := c.Evidence(c.Context(), view)
	protection := Protection(evidence)
	for vm := range fsm.VMs.All(view) {
		if includes(vm.Tenant) && !fsm.IsTestVM(view, vm) && c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed &&
			c.Decide(authz.List, api.KindBackup, &api.Meta{Tenant: vm.Tenant}).Allowed {
			status.VMs = append(status.VMs, protection.Of(vm))
		}
	}
	for state := range fsm.BackupStoreStates.All(view) {
		if onlyForRounds(view, state.Name) {
			continue
		}
		if !c.TenantBound() && c.Sees(api.KindBackupStoreState, state.Name) { // the sums include all tenants
			store, _ := protection.Store(state)
			status.Stores = append(status.Stores, store)
			if state.Warning != "" {
				status.Warnings = append(status.Warnings, api.KindBackupStore+" "+state.Name+": "+state.Warning)
			}
		}
	}
	status.Hints = cmdline.Hints(status.Warnings)
	return status
}
