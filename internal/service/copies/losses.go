package copies

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// mayEndSnapshots reports whether an operation can move a VM with snapshots to the trash, or delete a volume that holds some.
func mayEndSnapshots(view *fsm.View, o fsm.Operation) bool {
	if fsm.Snapshots.Len(view) == 0 {
		return false
	}
	hasSnapshots := func(vm *api.VM) bool {
		return vm != nil && len(slices.Collect(fsm.Snapshots.By(view, "vm_id", vm.ID))) > 0
	}
	switch o.Op {
	case api.KindVM + ".delete":
		d := service.BodyOf[fsm.Deletion](o)
		return !d.Purge && hasSnapshots(fsm.VMs.Get(view, api.Key(d.Tenant, d.Name)))
	case api.KindVolume + ".delete", fsm.RestoreBackup.Op(), fsm.RebuildVM.Op(), fsm.RevertVM.Op():
		return true
	}
	return service.EditsVM(view, o, func(was, is *api.VM) bool { return service.DropsDisk(was, is) && hasSnapshots(was) })
}

// losses names the snapshots that do not return from the trash with a deleted VM, and those that lose one of their disks.
func losses(c service.Caller, plan *service.Plan) (notes []api.Note) {
	copies := inventory.New(plan.Before, c.Now())
	for _, vm := range vmsWithDeletedVolumes(plan) {
		if keys := brokenSnapshots(plan, copies, vm); len(keys) > 0 {
			notes = append(notes, plannote.Loss("vm %s loses these snapshots, because a disk that they include is deleted or replaced: %s",
				keyOf(vm), strings.Join(keys, ", ")).On(api.KindVM, keyOf(vm)).On(api.KindSnapshot, keys...))
		}
	}
	for _, change := range plan.Changes {
		vm := fsm.VMs.Get(plan.Before, change.Key)
		if change.Kind != api.KindVM || vm == nil || len(change.After) > 0 {
			continue
		}
		if keys := strandedSnapshots(plan.After, copies, vm); len(keys) > 0 {
			notes = append(notes, plannote.Loss("these snapshots are deleted permanently, because they include a volume that does not go "+
				"to the trash with vm %s: %s", change.Key, strings.Join(keys, ", ")).
				On(api.KindVM, change.Key).On(api.KindSnapshot, keys...))
		}
	}
	return notes
}

func strandedSnapshots(after *fsm.View, copies *inventory.Inventory, vm *api.VM) (keys []string) {
	item := fsm.TrashOf(after, api.KindVM, vm.Tenant, vm.ID)
	if item == nil {
		return nil
	}
	trashed := map[string]bool{}
	for _, volume := range fsm.TrashedWith(after, item) {
		trashed[volume.OfID] = true
	}
	for _, one := range copies.Snapshots(vm) {
		own := slices.ContainsFunc(item.Snapshots, func(s api.Snapshot) bool { return s.ID == one.Object.ID })
		partial := slices.ContainsFunc(one.Parts, func(part inventory.Part) bool { return !trashed[part.Volume] })
		if own && (partial || one.State == api.CopyLost) {
			keys = append(keys, api.Key(vm.Tenant, one.Object.Name))
		}
	}
	return keys
}

// vmsWithDeletedVolumes lists the VMs that stay, and have a snapshot in a volume that does not.
func vmsWithDeletedVolumes(plan *service.Plan) (vms []*api.VM) {
	for _, change := range plan.Changes {
		v := fsm.Volumes.Get(plan.Before, change.Key)
		if change.Kind != api.KindVolume || v == nil || hasVolume(plan.After, v.ID) {
			continue
		}
		for _, s := range fsm.SnapshotsIn(plan.Before, v) {
			vm := fsm.VMs.Get(plan.Before, api.Key(s.Tenant, s.VM))
			if vm != nil && service.VMIn(plan.After, vm) != nil && !slices.Contains(vms, vm) {
				vms = append(vms, vm)
			}
		}
	}
	return vms
}

// brokenSnapshots lists the snapshots of a VM that had all their volumes, and no longer do.
func brokenSnapshots(plan *service.Plan, copies *inventory.Inventory, vm *api.VM) (keys []string) {
	whole := func(view *fsm.View, one *inventory.Copy) bool {
		return !slices.ContainsFunc(one.Parts, func(part inventory.Part) bool { return !hasVolume(view, part.Volume) })
	}
	for _, one := range copies.Snapshots(vm) {
		key := api.Key(vm.Tenant, one.Object.Name)
		s := fsm.Snapshots.Get(plan.Before, key) // the standby service answers for those in former disks
		if s != nil && !s.ForCopy() && one.MayExist() && whole(plan.Before, one) && !whole(plan.After, one) {
			keys = append(keys, key)
		}
	}
	return keys
}

func hasVolume(view *fsm.View, id string) bool {
	return len(slices.Collect(fsm.Volumes.By(view, fsm.IndexObjectID, id))) > 0
}
