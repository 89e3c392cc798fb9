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

// trashesSnapshots reports whether an operation moves a VM with snapshots to the trash.
func trashesSnapshots(view *fsm.View, o fsm.Operation) bool {
	if o.Op != api.KindVM+".delete" {
		return false
	}
	d := service.BodyOf[fsm.Deletion](o)
	vm := fsm.VMs.Get(view, api.Key(d.Tenant, d.Name))
	return vm != nil && !d.Purge && len(slices.Collect(fsm.Snapshots.By(view, "vm_id", vm.ID))) > 0
}

// losses names the snapshots that do not return from the trash with a deleted VM.
func losses(c service.Caller, plan *service.Plan) (notes []api.Note) {
	copies := inventory.New(plan.Before, c.Now())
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
