package fsm

import (
	"cmp"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// shareUse is the directory of a pool or a backup store, and the network share that is mounted there, if any.
type shareUse struct{ kind, name, path, source string }

func poolShare(p *api.Pool) shareUse { return shareUse{api.KindPool, p.Name, p.Path, p.NFS} }

func storeShare(s *api.BackupStore) shareUse {
	return shareUse{api.KindBackupStore, s.Name, s.URL, cmp.Or(s.NFS, s.SMB)}
}

// checkShareOverlap gives each share and its mount point one user, so that mounting or unmounting it hides nobody's data.
func checkShareOverlap(tx *Tx, use shareUse) *api.Error {
	var others []shareUse
	for p := range Pools.All(tx) {
		others = append(others, poolShare(p))
	}
	for s := range BackupStores.All(tx) {
		others = append(others, storeShare(s))
	}
	for _, other := range others {
		switch {
		case other.kind == use.kind && other.name == use.name, use.source == "" && other.source == "":
		case pathsOverlap(use.source, other.source):
			return api.Errorf(api.CodeConflict, "its share overlaps with %s of %s %s", other.source, other.kind, other.name).
				Do("use a separate directory on the server").Naming(other.kind, other.name)
		case pathsOverlap(use.path, other.path):
			return api.Errorf(api.CodeConflict, "its directory overlaps with %s of %s %s", other.path, other.kind, other.name).
				Do("use another directory; the mount point of a share belongs to one pool or store").Naming(other.kind, other.name)
		}
	}
	return nil
}

func pathsOverlap(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	a = strings.TrimSuffix(a, "/") + "/"
	b = strings.TrimSuffix(b, "/") + "/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// checkPoolShare lets an export change only while no guest uses it. Otherwise a VM could fail over to an older copy of its disks.
func checkPoolShare(tx *Tx, before, after *api.Pool) *api.Error {
	if err := checkShareOverlap(tx, poolShare(after)); err != nil {
		return err
	}
	if before == nil || before.NFS == after.NFS {
		return nil
	}
	if t := movingInto(tx, before.Name); t != nil {
		return api.Errorf(api.CodeConflict, "cannot change while task %s moves a volume into the pool", t.Name).At("nfs").
			Do("wait for the task, or cancel it")
	}
	empty := true
	for v := range Volumes.By(tx, "pool", before.Name) {
		empty = false
		for vm := range VMs.By(tx, "volume", api.Key(v.Tenant, v.Name)) {
			if mayHaveDisksOpen(vm, Instances.Get(tx, vm.ID)) {
				return api.Errorf(api.CodeConflict, "cannot change while vm %s/%s uses the pool", vm.Tenant, vm.Name).At("nfs").
					Do("shut down the VMs of the pool first, or move their volumes to a new pool").Naming(api.KindVM, keyOf(&vm.Meta))
			}
		}
	}
	for r := range Replicas.By(tx, "pool", before.Name) {
		empty = empty && r.Kind != api.KindVolume
	}
	if empty {
		dropCached(tx, before.Name)
	}
	return nil
}

func mayHaveDisksOpen(vm *api.VM, i *api.Instance) bool {
	if vm.On() {
		return true
	}
	return i != nil && (i.State == api.InstanceStarting || i.State == api.InstanceRunning || i.State == api.InstancePaused)
}
