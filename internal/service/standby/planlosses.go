package standby

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// releasedCopies says what becomes of the volumes that a plan takes from a standby.
func (n notes) releasedCopies(vm *api.VM, s *api.LocalStandby) {
	for _, d := range s.Disks {
		switch after := fsm.StandbyVolumeOf(n.After, d); {
		case d.Holds == "" || after != nil && after.StandbyOf != "" || fsm.CopyLost(n.Before, []api.StandbyDisk{d}):
		case after != nil && fsm.OpenRecordWith(n.Before, after.ID) != nil && fsm.OpenRecord(n.After, vm.ID) == nil: // it is adopted
		case after != nil && !fsm.CopyLost(n.After, []api.StandbyDisk{d}):
			n.warn(vm, "keeps the standby of disk %s as volume %s, because that may be its newest copy", d.Holds, after.Name)
		case fsm.TrashOf(n.After, api.KindVolume, vm.Tenant, d.Volume) != nil:
			n.say(vm, "has a standby of disk %s, which goes to the trash", d.Holds)
		case fsm.OutlivesSource(n.Before, d):
			n.Add(plannote.Warning(plannote.DataDeleted, "vm %s permanently loses the standby of disk %s", vm.Name, d.Holds).
				On(api.KindVM, keyOf(vm)))
		}
	}
}

// mayDisplace reports whether an operation can end the snapshots in the disks that a VM has left, or is about to leave.
func mayDisplace(view *fsm.View, o fsm.Operation) bool {
	if fsm.LocalStandbys.Len(view) == 0 {
		return false
	}
	holdsSnapshots := func(vm, _ *api.VM) bool { return vm != nil && len(snapshotHolders(view, vm)) > 0 }
	switch o.Op {
	case fsm.SubmitTask.Op():
		t := service.BodyOf[fsm.TaskSubmit](o)
		return t.Verb == api.TaskMoveVolume || t.Verb == api.TaskStandbyPromote ||
			(t.Verb == api.TaskMigrate || t.Verb == api.TaskStandbySync) && holdsSnapshots(fsm.VMs.Get(view, t.Object), nil)
	case api.KindVM + ".delete":
		d := service.BodyOf[fsm.Deletion](o)
		return !d.Purge && holdsSnapshots(fsm.VMs.Get(view, api.Key(d.Tenant, d.Name)), nil)
	case api.KindVolume + ".delete", fsm.RestoreBackup.Op(), fsm.RebuildVM.Op(), fsm.RemoveNode.Op():
		return true
	}
	return service.EditsVM(view, o, holdsSnapshots)
}

func losses(caller service.Caller, plan *service.Plan) (lost []api.Note) {
	for s := range fsm.LocalStandbys.All(plan.Before) {
		lost = append(lost, notes{plan, caller}.endedSnapshots(fsm.VMOfStandby(plan.Before, s))...)
	}
	for _, c := range plan.Changes {
		if t := fsm.Tasks.Get(plan.After, c.Key); c.Kind == api.KindTask && len(c.Before) == 0 && t.Verb == api.TaskStandbyPromote {
			lost = append(lost, abandonedSnapshots(plan.After, fsm.VMs.Get(plan.After, t.Object))...)
		}
	}
	return lost
}

// abandonedSnapshots names what no promotion back returns of a VM's snapshots, even if its lost disks are found again.
func abandonedSnapshots(view *fsm.View, vm *api.VM) (lost []api.Note) {
	for snapshot := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
		switch {
		case !returnsWithPromotion(view, vm, snapshot):
			lost = append(lost, plannote.Loss("vm %s loses snapshot %s with its former disks", vm.Name, snapshot.OwnName()))
		case fsm.MemoryApart(view, snapshot):
			lost = append(lost, plannote.Loss("vm %s loses the saved memory of snapshot %s", vm.Name, snapshot.OwnName()))
		}
	}
	return plannote.About(lost, api.KindVM, keyOf(vm))
}

// returnsWithPromotion reports whether a snapshot is wholly in disks that become the VM's standby.
func returnsWithPromotion(view *fsm.View, vm *api.VM, snapshot *api.Snapshot) bool {
	detached := func(d api.SnapshotDisk) bool { return !hasVolume(view, vm, d.VolumeID) }
	return !lostDisks(view, vm) && !slices.ContainsFunc(snapshot.Disks, detached)
}

// snapshotHolders lists the standby and the former copies of a VM that hold snapshots.
func snapshotHolders(view *fsm.View, vm *api.VM) []*api.LocalStandby {
	holders := []*api.LocalStandby{fsm.LocalStandbys.Get(view, vm.ID)}
	for f := range fsm.FormerCopies.By(view, "vm_id", vm.ID) {
		holders = append(holders, &api.LocalStandby{Node: f.Node, Disks: f.Disks, Snapshots: f.Snapshots})
	}
	return slices.DeleteFunc(holders, func(s *api.LocalStandby) bool { return s == nil || len(s.Snapshots) == 0 })
}

// endedSnapshots names the snapshots in a VM's former disks that no promotion will bring back.
func (n notes) endedSnapshots(vm *api.VM) (lost []api.Note) {
	for _, holder := range snapshotHolders(n.Before, vm) {
		if !n.displaces(vm, holder) {
			continue
		}
		var names []string
		for _, snapshot := range holder.Snapshots {
			names = append(names, snapshot.OwnName())
		}
		lost = append(lost, plannote.Loss("vm %s loses snapshot %s with its former disks on node %s; a promotion back restores "+
			"snapshots[[: %s]]", vm.Name, strings.Join(names, ", "), holder.Node, cmdline.New("standby promote %s", vm.Name)).
			On(api.KindVM, keyOf(vm)))
	}
	return lost
}

// displaces reports whether the volumes of s stop being the VM's standby, now or once the planned tasks have run.
func (n notes) displaces(before *api.VM, s *api.LocalStandby) bool {
	vm := vmByID(n.After, before.ID)
	if vm == nil || vm.Standby == nil || n.moves(before, vm, s) {
		return true
	}
	for _, d := range s.Disks {
		released := fsm.CopyLost(n.After, []api.StandbyDisk{d}) && !fsm.CopyLost(n.Before, []api.StandbyDisk{d})
		if released || hasVolume(n.Before, before, d.Source) && !hasVolume(n.After, vm, d.Source) {
			return true
		}
	}
	return slices.ContainsFunc(n.Changes, func(c api.Change) bool {
		return c.Kind == api.KindTask && len(c.Before) == 0 && n.taskDisplaces(fsm.Tasks.Get(n.After, c.Key), vm, s)
	})
}

func (n notes) taskDisplaces(t *api.Task, vm *api.VM, s *api.LocalStandby) bool {
	switch t.Verb {
	case api.TaskMigrate: // placement never chooses such a node, and a migration onto the standby returns the snapshots to the VM
		var args api.MigrateArgs
		named := t.Object == keyOf(vm) && json.Unmarshal(t.Args, &args) == nil && args.Node == s.Node
		return named && !fsm.StandbyTargetOf(n.After, vm).Usable(s.Node)
	case api.TaskMoveVolume:
		return vm.Standby.Pool == "" && hasVolume(n.After, vm, fsm.Volumes.Get(n.After, t.Object).ID)
	case api.TaskStandbySync:
		node := fsm.Nodes.Get(n.After, s.Node)
		return t.Object == keyOf(vm) && s.Name != "" && node != nil && node.Lease != api.NodeLive
	}
	return false
}

func hasVolume(view *fsm.View, vm *api.VM, id string) bool {
	return slices.ContainsFunc(fsm.LocalVolumes(view, vm), func(v *api.Volume) bool { return v.ID == id })
}

// lostDisks reports whether the disks that a VM would leave in a promotion cannot become its standby.
func lostDisks(view *fsm.View, vm *api.VM) bool {
	lost := func(v *api.Volume) bool { return fsm.CopyLost(view, []api.StandbyDisk{{Volume: v.ID}}) }
	return fsm.Restoring(view, vm) || slices.ContainsFunc(fsm.LocalVolumes(view, vm), lost)
}
