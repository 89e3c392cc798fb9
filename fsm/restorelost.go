package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// PoolProblem says why the node of a replica cannot use its local pool, or why no live node can use its shared one; empty: one can.
func PoolProblem(r Reader, stored *api.Replica) string {
	pool := Pools.Get(r, stored.Pool)
	if pool == nil || pool.SeenByAll() {
		return deadPoolReason(r, pool)
	}
	return poolReason(cmp.Or(Nodes.Get(r, stored.Node), &api.Node{}), pool.Name)
}

// deadPoolReason is empty unless all live nodes of a shared pool report it as unavailable. pool may be nil.
func deadPoolReason(r Reader, pool *api.Pool) string {
	if pool == nil || !pool.SeenByAll() || r.ClusterVersion() < Version5 {
		return ""
	}
	_, reason := sharedPoolState(r, pool)
	return reason
}

// sharedPoolState counts a live node that has yet to report as one that can use the pool.
func sharedPoolState(r Reader, pool *api.Pool) (usable bool, reason string) {
	for node := range Nodes.All(r) {
		if node.Lease != api.NodeLive || node.Witness || !pool.On(node.Name) {
			continue
		}
		problem := poolReason(node, pool.Name)
		if problem == "" {
			return true, ""
		}
		reason = cmp.Or(reason, problem)
	}
	return false, reason
}

func poolReason(node *api.Node, pool string) string {
	for _, status := range node.Pools {
		if status.Pool == pool {
			return status.Reason
		}
	}
	return ""
}

// volumeUnreadable reports whether a volume is lost, or its node or pool has failed.
func volumeUnreadable(r Reader, v *api.Volume) bool {
	stored := standbyReplica(r, v)
	return volumeUnreachable(r, v) || stored != nil && PoolProblem(r, stored) != ""
}

// LostInLiveHost reports whether a disk of a VM has failed in a node that still works. A guest that keeps running outweighs
// the report that its pool is unavailable. In a shared pool, so does a paused one, which continues when the storage returns.
func LostInLiveHost(r Reader, vm *api.VM) bool {
	i := cmp.Or(Instances.Get(r, vm.ID), &api.Instance{})
	if i.Migration != nil || i.Owner != "" && !nodeIsLive(r, i.Owner) {
		return false
	}
	return slices.ContainsFunc(diskVolumes(r, vm), func(v *api.Volume) bool {
		if v == nil {
			return false
		}
		if volumeUnreachable(r, v) {
			return i.Owner != ""
		}
		if !volumeUnreadable(r, v) {
			return false
		}
		if localVolume(r, v) {
			return i.State != api.InstanceRunning
		}
		return PendingRestore(r) == nil && (i.Owner == "" || !guestMayRun(i) && !i.Executing())
	})
}

// LastWriteTo is the last time at which a VM may have written to one of its volumes. A guest keeps writing to a deleted
// file until it stops.
func LastWriteTo(r Reader, vm *api.VM, v *api.Volume, now time.Time) time.Time {
	last := lastWrite(r, vm.ID, now)
	stored := standbyReplica(r, v)
	i := Instances.Get(r, vm.ID)
	if stored == nil || stored.State != api.ReplicaLost || i.Executing() {
		return last
	}
	closed := stored.ModifiedAt
	if i != nil && i.ReportedAt.After(closed) {
		closed = i.ReportedAt
	}
	if closed.Before(last) {
		return closed
	}
	return last
}

// mayHoldWrites is false for a volume that a restore has yet to fill.
func mayHoldWrites(r Reader, v *api.Volume) bool {
	row := VolumeRestores.Get(r, v.ID)
	return row == nil || row.Stale || row.Update
}

// keptForItsReturn reports whether a restore keeps a volume that it cannot read. Earlier cluster versions do so only while its
// node may return, and only without a quota, because the volume counts against that.
func keptForItsReturn(r Reader, v *api.Volume) bool {
	if !volumeUnreadable(r, v) || !mayHoldWrites(r, v) {
		return false
	}
	if r.ClusterVersion() >= VersionDiskRecovery {
		return true
	}
	return madeReplica(r, v) != nil && VolumeRestores.Get(r, v.ID) == nil && cmp.Or(Tenants.Get(r, v.Tenant), &api.Tenant{}).Quota == nil
}

// awaitsSource reports whether a clone has yet to be filled from its source. Nothing fills a lost one again.
func awaitsSource(r Reader, clone *api.Volume) bool {
	stored := standbyReplica(r, clone)
	lost := stored != nil && stored.State == api.ReplicaLost && r.ClusterVersion() >= VersionDiskRecovery
	return madeReplica(r, clone) == nil && !lost
}

// markReplaced records which disk a volume has held, before a restore replaces it.
func markReplaced(tx *Tx, vm *api.VM, old *api.Volume) *api.Volume {
	at := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == old.Name })
	if tx.ClusterVersion() < VersionDiskRecovery || at < 0 {
		return old
	}
	marked := *old
	marked.SetAside = &api.VolumeSetAside{VMID: vm.ID, VM: vm.Name, Disk: vm.Disks[at].Name, Origin: api.SetAsideRestore}
	if vm.BootDisk() == &vm.Disks[at] && tx.ClusterVersion() >= Version7 {
		marked.SetAside.SeedID = vm.SeedID(Instances.Get(tx, vm.ID))
	}
	if mayHoldWrites(tx, old) {
		VolumeRestores.delete(tx, old.ID)
		marked.SetAside.Time = LastWriteTo(tx, vm, old, tx.Time)
		if volumeUnreadable(tx, old) {
			marked.SetAside.Origin = api.SetAsideRecovery
		}
	}
	return Volumes.put(tx, marked)
}

// forgetSetAside ends the record of a volume that a VM uses again, because the volume no longer holds that instant.
func forgetSetAside(tx *Tx, vm *api.VM) {
	for _, v := range diskVolumes(tx, vm) {
		if v != nil && v.SetAside != nil {
			returnToBootDisk(tx, vm, v)
			used := *v
			used.SetAside = nil
			recordReturn(tx, vm, Volumes.put(tx, used), v.SetAside)
		}
	}
}

// heldForRecovery reports whether an item in the trash is a copy of a VM that has lost a disk.
func heldForRecovery(r Reader, item *api.TrashItem) bool {
	if item.Volume == nil || item.Volume.SetAside == nil {
		return false
	}
	vm := first(VMs.By(r, "id_of", item.Volume.SetAside.VMID))
	return vm != nil && slices.ContainsFunc(diskVolumes(r, vm), func(v *api.Volume) bool { return volumeUnreadable(r, v) })
}

// leaveLostDisks ends whatever still uses the disks that a restore is about to replace. vm may be nil.
func leaveLostDisks(tx *Tx, vm *api.VM, form *RestoreForm) *api.Error {
	if vm == nil || tx.ClusterVersion() < VersionDiskRecovery {
		return nil
	}
	if err := checkHostReachable(tx, vm); err != nil {
		return err
	}
	if LostWithHost(tx, vm) {
		abortTasksOf(tx, vm)
	}
	have := Instances.Get(tx, vm.ID)
	if have == nil || have.Owner == "" {
		return nil
	}
	if form.Relocate {
		// A node that keeps trying to start the guest must not share a disk with its successor.
		stopped := !vm.On() && have.State == api.InstanceStopped
		if guestMayRun(have) || have.Executing() || !stopped && len(disksSeenByAll(tx, vm)) > 0 {
			return vmConflict(vm, "has to leave node %s, and may still be running there", have.Owner).
				Do("stop it first: debvisor vm stop %s", vm.Name)
		}
		if err := presumeGuestWrites(tx, vm, have); err != nil {
			return err
		}
		Instances.put(tx, ownerless(*have, "its disks are being recovered on another node"))
		return nil
	}
	replaced := slices.DeleteFunc(disksSeenByAll(tx, vm), func(id string) bool { return !form.replaces(id) })
	if err := presumeWrites(tx, have.Owner, replaced); err != nil {
		return err
	}
	if LostInLiveHost(tx, vm) {
		replaceGuest(tx, vm, "its disks are being recovered")
		return leaveOpen(tx, vm.ID, replaced, nil)
	}
	return nil
}

func (f *RestoreForm) replaces(volumeID string) bool {
	return slices.ContainsFunc(f.Volumes, func(planned RestoredVolume) bool { return planned.Replaces == volumeID })
}

// abortTasksOf ends the tasks that wait for the former disks of a VM. They must not run on the restored ones.
func abortTasksOf(tx *Tx, vm *api.VM) {
	tasks := slices.Collect(Tasks.By(tx, "object", api.KindVM+"/"+keyOf(&vm.Meta)))
	for _, key := range volumesOf(vm) {
		tasks = slices.AppendSeq(tasks, Tasks.By(tx, "object", api.KindVolume+"/"+key))
	}
	for _, t := range tasks {
		if !t.Ended() {
			abortTask(tx, *t)
		}
	}
}
