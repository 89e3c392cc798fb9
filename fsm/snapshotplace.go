package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// A snapshot is where the disks of its VM are, and goes with them.
// The memory lies in the first disk that is a file, if all are: else it
// is with the hypervisor of the VM's node, and migrates with the VM.

// MemoryApart reports whether the memory of a snapshot is not within its disks.
func MemoryApart(r Reader, s *api.Snapshot) bool {
	if !s.Memory {
		return false
	}
	for _, d := range s.Disks {
		v := first(Volumes.By(r, "id_of", d.VolumeID))
		if v == nil {
			continue
		}
		if pool := Pools.Get(r, v.Pool); pool != nil && !pool.Files() && pool.SAN == nil {
			return true
		}
	}
	return false
}

// boundSnapshots tells what the VM's snapshots hold that would not move with it.
func boundSnapshots(r Reader, vm *api.VM) []*api.Error {
	var out []*api.Error
	for _, s := range snapshotsOf(r, vm.ID) {
		for _, d := range s.Disks {
			if v := first(Volumes.By(r, "id_of", d.VolumeID)); localVolume(r, v) && !hasDisk(r, vm, v.ID) {
				out = append(out, vmConflict(vm, "has snapshot %s, which holds volume %s: that was detached since, and stays on its node", s.OwnName(), v.Name).
					Do("delete it first: debvisor vm snapshot delete %s %s", vm.Name, s.OwnName()).
					Naming(api.KindSnapshot, keyOf(&s.Meta)))
			}
		}
	}
	return out
}

// SnapshotsBesideDisks reports whether the VM's node keeps something of its snapshots that is in
// no disk: memory, or the variables of a firmware.
func SnapshotsBesideDisks(r Reader, vm *api.VM) bool {
	return slices.ContainsFunc(snapshotsOf(r, vm.ID), func(s *api.Snapshot) bool { return vm.HostState() != "" || MemoryApart(r, s) })
}

// HoldsSnapshots reports whether a snapshot lies within the volume.
func HoldsSnapshots(r Reader, v *api.Volume) bool { return snapshotWithin(r, v) != nil }

// loseMemory says of the VM's snapshots that what the node held of them is gone
// with it. Their disks can still be gone back to.
func loseMemory(tx *Tx, vmID, node string) {
	for _, s := range snapshotsOf(tx, vmID) {
		if !MemoryApart(tx, s) {
			continue
		}
		after := *s
		after.Memory, after.Machine, after.SizeBytes = false, "", 0
		after.Reason = "its memory was lost with node " + node + tx.worded(": a revert starts the guest anew", ": a rollback boots the VM")
		Snapshots.put(tx, after)
	}
}
