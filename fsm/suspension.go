package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// suspendedVMs has the VMs that start when their tenant resumes, by their FirmwareKey.
var suspendedVMs = table[mark]("suspended_vm", since[mark](Version7))

// TenantSuspension is the body of tenant.suspend.
type TenantSuspension struct {
	Name string `json:"name"`
	api.SuspendArgs
}

// SuspendTenant suspends a tenant with its descendants, or changes the reason.
var SuspendTenant = transition("tenant.suspend", Tenants, func(tx *Tx, in TenantSuspension) (*api.Tenant, *api.Error) {
	have := Tenants.Get(tx, in.Name)
	if have == nil {
		return nil, Tenants.base.conflict(in.Name, 0, 0)
	}
	if err := in.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindTenant, in.Name)
	}
	t := *have
	t.Suspension = &api.Suspension{Reason: in.Reason, Since: tx.Time}
	if have.Suspension != nil {
		t.Suspension.Since = have.Suspension.Since
	}
	return Tenants.put(tx, t), nil
}).forUsers().from(Version7)

// ResumeTenant ends the suspension of a tenant.
var ResumeTenant = transition("tenant.resume", Tenants, func(tx *Tx, in Named) (*api.Tenant, *api.Error) {
	have := Tenants.Get(tx, in.Name)
	if have == nil {
		return nil, Tenants.base.conflict(in.Name, 0, 0)
	}
	if above := SuspendedBy(tx, have.Parent); above != nil {
		return nil, api.Errorf(api.CodeConflict, "is suspended with tenant %s", above.Name).On(api.KindTenant, in.Name).
			Do("resume that tenant first: debvisor tenant resume %s", above.Name)
	}
	if have.Suspension == nil {
		return have, nil
	}
	t := *have
	t.Suspension = nil
	return Tenants.put(tx, t), nil
}).forUsers().from(Version7)

// SuspendedBy is the nearest suspended one among a tenant and those above it; nil: the tenant is not suspended.
func SuspendedBy(r Reader, tenant string) *api.Tenant {
	if r.counted(suspendedTenants) == 0 {
		return nil
	}
	for _, t := range Lineage(r, tenant) {
		if t.Suspension != nil {
			return t
		}
	}
	return nil
}

// Suspended reports whether a tenant, or one above it, is suspended.
func Suspended(r Reader, tenant string) bool { return SuspendedBy(r, tenant) != nil }

// SuspensionText says that a tenant is suspended, and why; empty: it is not.
func SuspensionText(r Reader, tenant string) string {
	by := SuspendedBy(r, tenant)
	switch {
	case by == nil:
		return ""
	case by.Suspension.Reason == "":
		return "tenant " + tenant + " is suspended"
	}
	return "tenant " + tenant + " is suspended: " + by.Suspension.Reason
}

// followSuspension keeps the VMs of suspended tenants off, whatever an entry does. A user's attempt to start one is refused. What
// the cluster itself would start, such as after an update or a failover, waits for the tenant to resume.
func followSuspension(tx *Tx, cmd *anyCommand) *api.Error {
	for _, c := range slices.Clone(tx.changes) {
		before, after := sides[api.Tenant](c)
		if before != nil && (after == nil || before.Parent != after.Parent || (before.Suspension == nil) != (after.Suspension == nil)) {
			for _, tenant := range Subtree(tx, c.key) {
				settleSuspension(tx, tenant, before.Suspension != nil || Suspended(tx, before.Parent))
			}
		}
	}
	if tx.counted(suspendedTenants) == 0 {
		return nil
	}
	for _, c := range slices.Clone(tx.changes) {
		_, vm := sides[api.VM](c)
		before, run := sides[api.JobRun](c)
		starts := vm != nil && vm.On() || before == nil && run != nil
		if !starts || !Suspended(tx, c.after.object().Head().Tenant) {
			continue
		}
		if tenant := c.after.object().Head().Tenant; cmd.users {
			return api.Errorf(api.CodeConflict, "cannot start, because tenant %s is suspended", tenant).On(c.kind, c.key).
				Do("resume the tenant first: debvisor tenant resume %s", SuspendedBy(tx, tenant).Name)
		}
		if vm != nil {
			suspendVM(tx, vm)
		}
	}
	return nil
}

func settleSuspension(tx *Tx, tenant string, wasSuspended bool) {
	if !Suspended(tx, tenant) {
		if wasSuspended {
			resume(tx, tenant)
		}
		return
	}
	for _, vm := range slices.Collect(VMs.Prefix(tx, tenant+"/")) {
		if vm.On() {
			suspendVM(tx, vm)
		}
	}
	for _, run := range slices.Collect(JobRuns.Prefix(tx, tenant+"/")) {
		cancelRun(tx, run, "the tenant was suspended")
	}
}

func suspendVM(tx *Tx, vm *api.VM) {
	i := Instances.Get(tx, vm.ID)
	if ActiveShutdown(tx, vm) == nil && (i == nil || i.State != api.InstanceStopped || vm.Modified > i.Modified) {
		suspendedVMs.put(tx, mark{api.Meta{Name: FirmwareKey(vm)}})
	}
	cancelShutdown(tx, vm)
	off := *vm
	off.Power = api.PowerOff
	VMs.put(tx, off)
}

// resume starts what ran before. Jobs make up for no slot, and deleted data gets its full time in the trash again.
func resume(tx *Tx, tenant string) {
	for _, vm := range slices.Collect(VMs.Prefix(tx, tenant+"/")) {
		if suspendedVMs.Get(tx, FirmwareKey(vm)) != nil {
			_, _ = powerVM(tx, VMPower{Tenant: tenant, Name: vm.Name, Power: api.PowerOn}) // one that may not start stays off, and says why
		}
	}
	for _, row := range slices.Collect(suspendedVMs.Prefix(tx, tenant+"/")) {
		suspendedVMs.delete(tx, row.Name)
	}
	for _, row := range slices.Collect(JobStates.Prefix(tx, tenant+"/")) {
		state := *row
		state.LastSlot = latest(state.LastSlot, tx.Time)
		JobStates.put(tx, state)
	}
	config := settings(tx)
	until := tx.Time.Add(max(config.TrashFor(), api.TrashRetentionDefault))
	for _, row := range slices.Collect(Trash.Prefix(tx, tenant+"/")) {
		item := *row
		item.Expires = latest(item.Expires, until)
		Trash.put(tx, item)
	}
	for _, row := range formerValuesOf(tx, tenant) {
		value := *row
		value.Expires = latest(value.Expires, until)
		SealedSecrets.put(tx, value)
	}
	for _, row := range slices.Collect(Snapshots.Prefix(tx, tenant+"/")) {
		if s := *row; !s.Expires.IsZero() {
			s.Expires = latest(s.Expires, until)
			Snapshots.put(tx, s)
		}
	}
}
