package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// TenantPool is the pool for the new disks of a tenant: its own, that of a parent, or the one labeled default=true. Empty means local.
func TenantPool(r Reader, tenant string, offered func(*api.Pool) bool) string {
	for t := Tenants.Get(r, tenant); t != nil; t = Tenants.Get(r, t.Parent) {
		for _, pool := range append(nameOrNone(t.DefaultPool), t.Pools...) {
			if AllowsStorage(r, tenant, api.KindPool, pool) {
				return pool
			}
		}
	}
	for pool := range Pools.All(r) {
		if pool.Labels["default"] == "true" && offered(pool) {
			return pool.Name
		}
	}
	return ""
}

// poolForDisk is the pool of a disk that names none: where its volume is, where the other disks are, or the tenant's.
func poolForDisk(r Reader, vm *api.VM, volume string) string {
	if r.ClusterVersion() < Version7 {
		return DefaultPool
	}
	own := func(name string) string {
		if v := Volumes.Get(r, api.Key(vm.Tenant, name)); v != nil && v.OwnerVM == vm.ID {
			return v.Pool
		}
		return ""
	}
	poolOf := func(d *api.Disk) string {
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); v != nil {
			return v.Pool
		}
		return cmp.Or(own(vm.Name+"-"+d.Name), d.Pool)
	}
	var beside []string
	if boot := vm.BootDisk(); boot != nil {
		beside = append(beside, poolOf(boot))
	}
	for i := range vm.Disks {
		beside = append(beside, poolOf(&vm.Disks[i]))
	}
	beside = slices.DeleteFunc(beside, func(pool string) bool { return !AllowsStorage(r, vm.Tenant, api.KindPool, pool) })
	return cmp.Or(own(volume), cmp.Or(beside...), TenantPool(r, vm.Tenant, func(*api.Pool) bool { return true }), DefaultPool)
}
