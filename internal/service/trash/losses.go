package trash

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// mayDestroy reports whether an operation can delete a volume, or purge an item, that it does not name.
func mayDestroy(view *fsm.View, o fsm.Operation) bool {
	switch o.Op {
	case api.KindPool + ".delete", api.KindTenant + ".delete", fsm.PurgeTrash.Op(), fsm.RemoveNode.Op(), fsm.RevertVM.Op():
		return fsm.Trash.Len(view) > 0
	case api.KindPool + ".put":
		return fsm.Trash.Len(view) > 0 && service.BodyOf[api.Pool](o).ReserveBytes > 0
	case fsm.RestoreBackup.Op(), fsm.RebuildVM.Op():
		return true
	}
	return service.EditsVM(view, o, service.DropsDisk)
}

// losses lists the volumes that the trash does not keep, and the items that it loses.
func losses(_ service.Caller, plan *service.Plan) (notes []api.Note) {
	named := namedBy(plan.Operations)
	for _, c := range plan.Changes {
		if len(c.Before) == 0 || named[c.Kind+"/"+c.Key] {
			continue
		}
		switch c.Kind {
		case api.KindPool:
			notes = append(notes, crowdedOut(plan, c.Key)...)
		case api.KindVolume:
			if v := fsm.Volumes.Get(plan.Before, c.Key); v != nil && destroysVolume(plan, v) { // nil: its new name
				notes = append(notes, plannote.Loss("%s", deletionText(plan, v)).On(c.Kind, c.Key))
			}
		case api.KindTrash:
			item := fsm.Trash.Get(plan.Before, c.Key)
			if item != nil && !named[c.Kind+"/"+api.Key(item.Tenant, item.With)] && destroysItem(plan, item) {
				notes = append(notes, plannote.Loss("deleted %s %s is purged from the trash, and cannot be restored", item.Kind,
					api.Key(item.Tenant, item.Of)).On(c.Kind, c.Key))
			}
		}
	}
	return notes
}

// crowdedOut counts the deleted volumes that a pool's new reserve leaves no room for.
func crowdedOut(plan *service.Plan, pool string) []api.Note {
	count := 0
	for item := range fsm.Trash.By(plan.After, "pool", pool) {
		if purgedAtOnce(plan.After, item) && !purgedAtOnce(plan.Before, item) {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return []api.Note{plannote.Loss("pool %s has too little free space for that reserve, so it purges its oldest deleted volumes (up to %d)",
		pool, count).On(api.KindPool, pool)}
}

// namedBy returns "kind/key" of the volumes and items that operations delete by name.
func namedBy(operations []fsm.Operation) map[string]bool {
	named := map[string]bool{}
	for _, o := range operations {
		switch o.Op {
		case api.KindVolume + ".delete":
			d := service.BodyOf[fsm.Deletion](o)
			named[api.KindVolume+"/"+api.Key(d.Tenant, d.Name)] = true
		case fsm.PurgeTrash.Op():
			for _, key := range service.BodyOf[fsm.TrashPurge](o).Items {
				named[api.KindTrash+"/"+key] = true
			}
		}
	}
	return named
}

// destroysVolume reports whether a deleted or replaced volume loses its data. The disks of a VM are named with it.
func destroysVolume(plan *service.Plan, v *api.Volume) bool {
	withItsVM := v.OwnerVM != "" && exists(plan.Before, api.KindVM, v.OwnerVM) && !exists(plan.After, api.KindVM, v.OwnerVM)
	if withItsVM || isCopy(plan.Before, v) || exists(plan.After, api.KindVolume, v.ID) || !hasData(plan.Before, v.ID) {
		return false
	}
	item := fsm.TrashOf(plan.After, api.KindVolume, v.Tenant, v.ID)
	return item == nil || purgedAtOnce(plan.After, item)
}

// destroysItem reports whether an item that leaves the trash is not restored, and had data. That of a VM is in its volumes.
func destroysItem(plan *service.Plan, item *api.TrashItem) bool {
	if exists(plan.After, item.Kind, item.OfID) || fsm.TrashOf(plan.After, item.Kind, item.Tenant, item.OfID) != nil {
		return false
	}
	for _, part := range append(fsm.TrashedWith(plan.Before, item), item) {
		if hasData(plan.Before, part.OfID) {
			return true
		}
	}
	return false
}

// hasData reports whether a node has created a volume.
func hasData(view *fsm.View, id string) bool {
	for r := range fsm.Replicas.By(view, "of_id", id) {
		if !r.Delete && (r.SizeBytes > 0 || r.State == api.ReplicaReady || r.State == api.ReplicaLost) {
			return true
		}
	}
	return false
}

// isCopy reports whether a volume is only filled from elsewhere: by a standby's rounds, a restore or an import. During a live
// restore, its guest writes to it too, and one that a restore only updates has data of its own.
func isCopy(view *fsm.View, v *api.Volume) bool {
	restore := fsm.VolumeRestores.Get(view, v.ID)
	unfilled := restore != nil && !restore.Update && !(restore.Live && hasData(view, v.ID))
	staged := restore != nil && len(slices.Collect(fsm.Standbys.By(view, "volume", api.Key(v.Tenant, v.Name)))) > 0
	return v.StandbyOf != "" || v.Import != nil || unfilled || staged
}
