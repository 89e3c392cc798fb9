package fsmtest

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func tenantMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.SuspendTenant.Op(): func(g *Generator) fsm.Entry {
			return fsm.SuspendTenant.Entry(fsm.TenantSuspension{Name: g.name("t", 3), Reason: g.text()})
		},
		fsm.ResumeTenant.Op(): func(g *Generator) fsm.Entry {
			for t := range fsm.Tenants.All(g.view) {
				if t.Suspension != nil {
					return fsm.ResumeTenant.Entry(fsm.Named{Name: t.Name})
				}
			}
			return fsm.ResumeTenant.Entry(fsm.Named{Name: g.name("t", 3)})
		},
		fsm.RebuildVM.Op(): (*Generator).rebuild,
	}
}

func (g *Generator) rebuild() fsm.Entry {
	vm := row(g, slices.DeleteFunc(list(fsm.VMs, g.view), func(vm *api.VM) bool { return vm.BootDisk() == nil }))
	if vm == nil {
		return fsm.RebuildVM.Entry(g.vm())
	}
	image := row(g, slices.Collect(fsm.Images.Prefix(g.view, vm.Tenant+"/")))
	if image == nil {
		e, _ := fsm.Images.Put(&api.Image{Tenant: vm.Tenant, Name: "fresh", Format: api.FormatQCOW2, SHA256: hash(7), SizeBytes: api.MiB})
		return e
	}
	rebuilt := vm.Rebuilt(image.Name, image.Boot)
	rebuilt.BootDisk().SizeBytes = api.GiB
	return fsm.RebuildVM.Entry(*rebuilt)
}

// limitTenant gives a tenant the limits of cluster version 7.
func (g *Generator) limitTenant(t *api.Tenant) {
	t.Pools = pick(g, nil, []string{fsm.DefaultPool})
	t.BackupStores = pick(g, nil, []string{"vault"})
	t.FloatingRanges = pick(g, nil, []string{"198.51.100.10-198.51.100.12"})
	t.Ceiling = pick(g, nil, &api.RateCeiling{WriteIOPSMax: 100, NetworkBytesPerSecondMax: api.MiB})
	t.Quota = pick(g, t.Quota, &api.Quota{Pools: []api.PoolQuota{{Name: fsm.DefaultPool, DiskBytes: 8 * api.GiB}}})
	t.AllowPlacement = g.chance(2)
}

// checkSuspensions finds a VM of a suspended tenant that is on.
func checkSuspensions(view *fsm.View) error {
	for vm := range fsm.VMs.All(view) {
		if vm.On() && fsm.Suspended(view, vm.Tenant) {
			return fmt.Errorf("vm %s/%s is on, although its tenant is suspended", vm.Tenant, vm.Name)
		}
	}
	return nil
}
