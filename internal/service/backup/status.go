package backup

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Status reports the protection of the VMs that the caller may read, in the tenants that includes selects.
func Status(c service.Caller, view *fsm.View, includes func(tenant string) bool) api.BackupStatus {
	status := api.BackupStatus{VMs: []api.VMBackupStatus{}, Stores: []api.StoreBackupStatus{}}
	permissions := map[string]Permissions{}
	for p := range fsm.BackupPolicies.All(view) {
		if !includes(p.Tenant) {
			continue
		}
		key := api.Key(p.Tenant, p.Name)
		permissions[key] = PermissionsOf(c, view, p)
		if !c.Sees(api.KindBackupPolicy, key) {
			continue
		}
		for _, warning := range service.Warnings(c, view, api.KindBackupPolicy, p) {
			status.Warnings = append(status.Warnings, api.KindBackupPolicy+" "+key+": "+warning)
		}
	}
	protection := fsm.NewProtection(view, c.Now())
	for vm := range fsm.VMs.All(view) {
		if includes(vm.Tenant) && !fsm.IsTestVM(view, vm) && c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed &&
			c.Decide(authz.List, api.KindBackup, &api.Meta{Tenant: vm.Tenant}).Allowed {
			status.VMs = append(status.VMs, withoutDenied(protection.Of(vm), vm, permissions))
		}
	}
	for state := range fsm.BackupStoreStates.All(view) {
		if !c.TenantBound() && c.Sees(api.KindBackupStoreState, state.Name) { // the sums include all tenants
			status.Stores = append(status.Stores, fsm.StoreStatus(view, state, c.Now()))
			if state.Warning != "" {
				status.Warnings = append(status.Warnings, api.KindBackupStore+" "+state.Name+": "+state.Warning)
			}
		}
	}
	return status
}

// withoutDenied removes the policies that select a VM but may not back it up.
func withoutDenied(s api.VMBackupStatus, vm *api.VM, permissions map[string]Permissions) api.VMBackupStatus {
	selecting := len(s.Policies)
	s.Policies = slices.DeleteFunc(s.Policies, func(name string) bool { return !permissions[api.Key(vm.Tenant, name)].BackUp(vm) })
	if selecting > 0 && len(s.Policies) == 0 {
		s.Protection = api.ProtectionNone
		s.Reason = "the owner of its policy may not back it up"
	}
	return s
}
