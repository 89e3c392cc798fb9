package copies

import (
	"slices"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// poweredOffNotes says what happens to each VM of a node that is confirmed to be off. A VM with a standby has that service's notes.
func poweredOffNotes(c service.Caller, plan *service.Plan, after *inventory.Inventory) (notes []api.Note) {
	if !slices.ContainsFunc(plan.Operations, func(o fsm.Operation) bool { return o.Op == fsm.ConfirmOffNode.Op() }) {
		return nil
	}
	for _, change := range plan.Changes {
		was := fsm.Instances.Get(plan.Before, change.Key)
		is := fsm.Instances.Get(plan.After, change.Key)
		if change.Kind != api.KindInstance || was == nil || is == nil || was.Owner == is.Owner {
			continue
		}
		vm := fsm.VMs.Get(plan.After, is.VM)
		switch {
		case vm == nil || vm.Standby != nil || !c.Sees(api.KindVM, is.VM):
		case fsm.LostWithHost(plan.After, vm):
			notes = append(notes, strandedWarning(vm, was.Owner, usableCopy(c, after, vm)))
		case vm.On():
			notes = append(notes, restartNote(plan, vm))
		}
	}
	return notes
}

func restartNote(plan *service.Plan, vm *api.VM) api.Note {
	for _, p := range plan.Placements {
		switch {
		case p.VM != keyOf(vm) || p.Decision.Node != "":
		case PinnedToLostNode(plan.After, vm):
			note := warning("failover", vm, "stays down, because it is pinned to node %s", vm.Placement.Node)
			return plannote.Advise(note, "; to start it elsewhere, run: ", cmdline.Unpin(vm.Name).For(vm))
		default:
			return warning("failover", vm, "stays down: %s", api.Reword(p.Decision.Summary))
		}
	}
	return plannote.Info("failover", "vm %s restarts on another node", keyOf(vm)).On(api.KindVM, keyOf(vm))
}

// usableCopy returns a copy from which a lost disk of the VM can be recovered; nil: none is listed.
func usableCopy(c service.Caller, in *inventory.Inventory, vm *api.VM) *inventory.Copy {
	lost := in.LostDisks(vm)
	for _, one := range Visible(c, in.Of(vm)) {
		holds := slices.ContainsFunc(lost, func(d *inventory.Copy) bool { return one.Part(d.Name()) != nil })
		if holds && one.Independent() && one.Reachable() && one.Descent != api.DescentDiscarded {
			return one
		}
	}
	return nil
}

func strandedWarning(vm *api.VM, node string, source *inventory.Copy) api.Note {
	if source != nil {
		return warning("disks_stranded", vm, "cannot start without its disks on node %s; you can then recover it from a copy, e.g. %s",
			node, source.Dated())
	}
	return warning("disks_stranded", vm, "cannot start without its disks on node %s, and no usable copy is listed as available", node)
}

// migrationWarnings names the VMs whose disks would move to the node that has all of their backups.
func migrationWarnings(c service.Caller, plan *service.Plan, before *inventory.Inventory) (warnings []api.Note) {
	evidence := sync.OnceValue(func() *service.Evidence { return c.Evidence(c.Context(), plan.Before) })
	for _, placement := range plan.Placements {
		vm := fsm.VMs.Get(plan.Before, placement.VM)
		if vm == nil || vm.Standby != nil {
			continue
		}
		from := fsm.DiskNode(plan.Before, vm)
		to := placement.Decision.Node
		if from == "" || to == "" || to == from {
			continue
		}
		staying := slices.DeleteFunc(before.Of(vm), func(one *inventory.Copy) bool {
			return one.Kind == api.CopyDisk || one.Kind == api.CopySnapshot
		})
		if slices.ContainsFunc(Visible(c, staying), isBackup) && onlyHost(evidence(), staying) == to {
			warnings = append(warnings, warning("copies_on_one_node", vm,
				"moves to node %s, which also has all of its backups; losing that node would lose both", to))
		}
	}
	return warnings
}
