package vm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// mayLose reports whether an operation can take a disk from a running guest, or changes the keep rules of snapshots.
func mayLose(view *fsm.View, o fsm.Operation) bool {
	return service.EditsVM(view, o, func(was, is *api.VM) bool {
		rescheduled := is.Snapshots != nil && (was.Snapshots == nil || *was.Snapshots != *is.Snapshots)
		return rescheduled || hasGuest(view, was) && service.DropsDisk(was, is)
	})
}

func losses(_ service.Caller, plan *service.Plan) (notes []api.Note) {
	for was, is := range plan.EditedVMs {
		key := api.Key(was.Tenant, was.Name)
		for _, disk := range unpluggedDisks(plan, was, is) {
			notes = append(notes, plannote.Loss("disk %s is unplugged from the running guest of vm %s, which loses its unsaved writes",
				disk, key).On(api.KindVM, key))
		}
		expiring := surplusSnapshots(plan.Before, was)
		pruned := slices.DeleteFunc(surplusSnapshots(plan.After, is), func(name string) bool { return slices.Contains(expiring, name) })
		if len(pruned) > 0 {
			notes = append(notes, plannote.Loss("the new keep rules of vm %s permanently delete its snapshots %s", key,
				service.FirstOf(pruned)).On(api.KindVM, key))
		}
	}
	return notes
}

func hasGuest(view *fsm.View, vm *api.VM) bool {
	i := fsm.Instances.Get(view, vm.ID)
	return i != nil && (i.State == api.InstanceRunning || i.State == api.InstancePaused)
}

// unpluggedDisks lists the writable disks that leave a guest at once, and not at its next start.
func unpluggedDisks(plan *service.Plan, was, is *api.VM) (names []string) {
	shutsDownFirst := slices.ContainsFunc(plan.Operations, func(o fsm.Operation) bool {
		return o.Op == fsm.BeginAppUpgrade.Op() || o.Op == fsm.RebuildVM.Op()
	})
	if !hasGuest(plan.Before, was) || !is.On() || shutsDownFirst {
		return nil
	}
	kept := map[string]bool{}
	for _, d := range is.Disks {
		if v := fsm.Volumes.Get(plan.After, api.Key(is.Tenant, d.Volume)); v != nil {
			kept[v.ID] = true
		}
	}
	online, _ := was.EffectOn(is, false)
	for _, d := range was.Disks {
		v := fsm.Volumes.Get(plan.Before, api.Key(was.Tenant, d.Volume))
		atOnce := slices.Contains(online, "disks."+d.Name) || slices.Contains(online, "disks."+d.Name+".volume")
		if v != nil && !kept[v.ID] && !d.ReadOnly && atOnce {
			names = append(names, d.Name)
		}
	}
	return names
}

// surplusSnapshots names the scheduled snapshots that the keep rules of a VM do not keep.
func surplusSnapshots(view *fsm.View, vm *api.VM) (names []string) {
	if vm.Snapshots == nil {
		return nil
	}
	var slots []time.Time
	bySlot := map[int64]string{}
	for s := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
		if s.Why == api.SnapshotBySchedule && s.State == api.SnapshotReady && !s.Held {
			slots = append(slots, s.Slot)
			bySlot[s.Slot.Unix()] = s.OwnName()
		}
	}
	for _, slot := range vm.Snapshots.Surplus(slots, vm.Snapshots.Zone()) {
		names = append(names, bySlot[slot.Unix()])
	}
	return names
}
