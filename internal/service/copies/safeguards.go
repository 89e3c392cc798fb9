package copies

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// safeguards is the one place that judges the loss of a copy. A tenant can have 150,000 copies, so it lists only those that
// the plan destroys, and thus none in the later state.
func safeguards(s *service.Survey) {
	if s.View != s.Plan.Before {
		return
	}
	d := destruction{Survey: s, before: inventory.New(s.View, s.Reader.Now()), after: inventory.New(s.Plan.After, s.Reader.Now())}
	tenants := map[string]bool{}
	for _, change := range s.Plan.Changes {
		if tenant := destroysDataOf(s.Plan, change); tenant != "" {
			tenants[tenant] = true
		}
		if change.Kind == api.KindVolume && len(change.After) == 0 {
			d.trashedWrites(fsm.Volumes.Get(s.View, change.Key))
		}
		if change.Kind == api.KindVM && len(change.After) == 0 {
			d.missingDisks(fsm.VMs.Get(s.View, change.Key))
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(tenants)) {
		for _, vm := range d.before.Owners(tenant) {
			if vm.Name != "" { // the plan names separate volumes anyway
				d.copies(vm)
			}
		}
	}
}

// destroysDataOf names the tenant that may lose a volume, a backup or a recovery point through a change; empty: none does.
func destroysDataOf(plan *service.Plan, change api.Change) (tenant string) {
	switch change.Kind {
	case api.KindRecoveryPlan:
		if was := fsm.RecoveryPlans.Get(plan.Before, change.Key); was != nil {
			tenant = was.Tenant
		}
	case api.KindBackup:
		was := fsm.Backups.Get(plan.Before, change.Key)
		is := fsm.Backups.Get(plan.After, change.Key)
		if was != nil && (is == nil || is.State == api.BackupDeleting) {
			tenant = was.Tenant
		}
	case api.KindReplica:
		was := fsm.Replicas.Get(plan.Before, change.Key)
		is := fsm.Replicas.Get(plan.After, change.Key)
		if was != nil && was.Kind == api.KindVolume && (is == nil || is.Delete || is.State == api.ReplicaLost) {
			tenant, _ = api.SplitKey(was.Of)
		}
	}
	return tenant
}

// destruction compares the inventories before and after a plan.
type destruction struct {
	*service.Survey
	before, after *inventory.Inventory
}

func (d destruction) add(kind string, object *api.Meta, loss string) {
	d.Add(service.Safeguard{Type: service.RiskCopy, Kind: kind, Object: object, Loss: func(*fsm.View) string { return loss }})
}

// copies adds each destroyed copy that has the newest data of a disk, or is its last backup.
func (d destruction) copies(vm *api.VM) {
	all := d.before.Of(vm)
	usable := slices.DeleteFunc(slices.Clone(all), func(one *inventory.Copy) bool { return !one.MayExist() || one.Kind == api.CopySnapshot })
	named := map[*inventory.Copy]bool{}
	for _, one := range usable {
		for _, part := range one.Parts {
			if d.after.Holds(one, part) || len(Visible(d.Reader, []*inventory.Copy{one})) == 0 {
				continue
			}
			if text := lossText(d.Reader, one, part, usable, d.after); text != "" {
				d.add(api.KindVM, &vm.Meta, "vm "+vm.Name+" "+text)
				named[one] = true
			}
		}
	}
	for _, one := range all {
		if one.Kind == api.CopyBackup && !one.Borrowed {
			d.backup(one, all, named[one])
		}
	}
}

// backup judges a deleted backup against the other backups. A damaged one counts too, because parts of it can be salvaged.
// named is set if another warning has its unique writes.
func (d destruction) backup(gone *inventory.Copy, all []*inventory.Copy, named bool) {
	key := api.Key(gone.Tenant, gone.Name())
	row := fsm.Backups.Get(d.Plan.After, key)
	if row == nil || row.State != api.BackupDeleting || !d.Reader.Sees(api.KindBackup, key) {
		return
	}
	add := func(loss string) { d.add(api.KindBackup, gone.Object, "backup "+key+" "+loss) }
	if gone.Descent == api.DescentLeftBehind && !named {
		add("holds the writes that a recovery or a forced failover left behind")
	}
	others := slices.DeleteFunc(slices.Clone(all), func(one *inventory.Copy) bool {
		return one.Kind != api.CopyBackup || !one.MayExist() || !d.after.Holds(one, inventory.Part{})
	})
	if len(others) == 0 {
		add("is the last backup of vm " + row.VM)
		return
	}
	for _, part := range gone.Parts {
		holds := func(one *inventory.Copy) bool { return one.Same(part) != nil }
		replaces := func(one *inventory.Copy) bool { return holds(one) && !inferior(*one.Same(part), part) }
		if !slices.ContainsFunc(others, holds) {
			add("is the last backup of disk " + part.Name + " of vm " + row.VM)
		} else if !slices.ContainsFunc(others, replaces) {
			add("is the last backup of disk " + part.Name + " of vm " + row.VM + " whose data was not discarded")
		}
	}
}

// inferior reports whether a part cannot make up for another one, because a user has discarded its data.
func inferior(part, other inventory.Part) bool {
	return part.Descent == api.DescentDiscarded && other.Descent != api.DescentDiscarded
}

// trashedWrites adds a volume that was kept for its writes, and that now expires in the trash.
func (d destruction) trashedWrites(v *api.Volume) {
	if v == nil || v.SetAside == nil || !leftBehind(d.View, v) {
		return
	}
	key := api.Key(v.Tenant, v.Name)
	if fsm.TrashOf(d.Plan.After, api.KindVolume, v.Tenant, v.ID) != nil && d.Reader.Sees(api.KindVolume, key) {
		d.add(api.KindVolume, &v.Meta, "volume "+key+" may have writes that no other copy has; they are lost when it leaves the trash")
	}
}

// missingDisks adds the disks of a deleted VM that are out of reach and have no copy. The user may believe that they are gone
// anyway, but they can return with their node or pool.
func (d destruction) missingDisks(vm *api.VM) {
	if vm == nil {
		return
	}
	for _, disk := range Visible(d.Reader, d.before.LostDisks(vm)) {
		part := disk.Parts[0]
		copied := slices.ContainsFunc(d.before.Of(vm), func(one *inventory.Copy) bool {
			return one.Independent() && one.MayExist() && one.Same(part) != nil
		})
		trashed := fsm.TrashOf(d.Plan.After, api.KindVolume, vm.Tenant, part.Volume) != nil
		if trashed && !copied && disk.State != api.CopyIncomplete {
			d.add(api.KindVM, &vm.Meta, "vm "+vm.Name+" has no other copy of disk "+disk.Name()+
				", which may still return with its node or pool; it would then be deleted when the VM leaves the trash")
		}
	}
}

// lossText is empty if another copy makes up for a destroyed part. One that is unreachable cannot replace one that is reachable.
func lossText(c service.Caller, gone *inventory.Copy, part inventory.Part, copies []*inventory.Copy, after *inventory.Inventory) string {
	disk := "disk " + cmp.Or(part.Disk, part.Name)
	if disk == "disk " {
		disk = "a former disk"
	}
	subject := gone.Dated()
	if gone.Kind == api.CopyDisk {
		subject = "its volume" + service.OnNode(gone.Node)
	}
	unique := gone.Stored == nil || part.Descent == api.DescentLeftBehind
	if gone.Diverged && gone.Kind != api.CopyStandby && unique {
		return fmt.Sprintf("loses %s, which may have writes that no other copy of %s has", subject, disk)
	}
	for _, other := range copies {
		same := other.Same(part)
		if same == nil || other == gone || gone.Reachable() && !other.Reachable() || inferior(*same, part) {
			continue
		}
		stays := after.Holds(other, *same)
		switch {
		case other.Newer(gone) || stays && !gone.Newer(other):
			return ""
		case stays && len(Visible(c, []*inventory.Copy{other})) > 0:
			return fmt.Sprintf("loses %s, the newest copy of %s; the next is %s", subject, disk, other.Dated())
		case stays:
			return fmt.Sprintf("loses %s, the newest copy of %s", subject, disk)
		}
	}
	return fmt.Sprintf("loses %s, the last usable copy of %s", subject, disk)
}
