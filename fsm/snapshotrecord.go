package fsm

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// returnedSnapshotsMax leaves room for the rows of snapshots that were deleted after the restored state.
const returnedSnapshotsMax = 2 * api.SnapshotsPerVMMax

// SnapshotMissing reports whether a VM uses a volume that holds a recorded snapshot, which the state does not know as taken.
func SnapshotMissing(r Reader, s *api.Snapshot) bool {
	vm := first(VMs.By(r, "id_of", s.VMID))
	if vm == nil || vm.Tenant != s.Tenant || OpenRecord(r, vm.ID) != nil {
		return false
	}
	if have := snapshotRow(r, s); have != nil && !have.TakenAt.IsZero() {
		return false
	}
	return slices.ContainsFunc(s.Disks, func(d api.SnapshotDisk) bool { return hasDisk(r, vm, d.VolumeID) })
}

func snapshotRow(r Reader, s *api.Snapshot) *api.Snapshot {
	for row := range Snapshots.By(r, "vm_id", s.VMID) {
		if row.ID == s.ID {
			return row
		}
	}
	return nil
}

// SnapshotReturn is the body of snapshot.return.
type SnapshotReturn struct {
	Node     string       `json:"node"`
	Epoch    uint64       `json:"epoch"`
	Snapshot api.Snapshot `json:"snapshot"`
}

// ReturnSnapshot lists a snapshot again that a restore or a recovery of the cluster has forgotten. That changes no disk, so it
// needs no decision.
var ReturnSnapshot = effect("snapshot.return", func(tx *Tx, in SnapshotReturn) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	s := in.Snapshot
	if !api.IsUUID(s.ID) || s.Definition == nil || s.State != api.SnapshotReady || s.TakenAt.IsZero() {
		return api.Invalid("snapshot", "is incomplete")
	}
	if !SnapshotMissing(tx, &s) { // another node of a shared pool was first
		return nil
	}
	if unfinished := snapshotRow(tx, &s); unfinished != nil {
		dropSnapshot(tx, unfinished)
	}
	if len(snapshotsOf(tx, s.VMID)) >= returnedSnapshotsMax {
		return api.Errorf(api.CodeLimit, "the VM has %d snapshots", returnedSnapshotsMax)
	}
	return putReturned(tx, renamedSnapshot(tx, s, first(VMs.By(tx, "id_of", s.VMID))))
}).forAgents().from(VersionDiskRecords)

func putReturned(tx *Tx, s api.Snapshot) *api.Error {
	exists := func(own string) bool { return Snapshots.Get(tx, api.Key(s.Tenant, api.SnapshotName(s.VM, own))) != nil }
	if exists(s.OwnName()) {
		s.Name = api.SnapshotName(s.VM, fmt.Sprintf("%.50s-%.8s", s.OwnName(), s.ID))
	}
	if exists(s.OwnName()) {
		return nameTaken(api.KindSnapshot, s.Tenant, s.Name)
	}
	if !exists(s.Parent) {
		s.Parent = ""
	}
	if MemoryApart(tx, &s) {
		s.Memory = false
		s.Machine = ""
		s.SizeBytes = 0
		s.Reason = "its memory was lost when the cluster was restored: a rollback boots the VM"
	}
	if err := s.Validate(); err != nil {
		return api.AsError(err)
	}
	later := func(other *api.Snapshot) bool { return other.Current && other.TakenAt.After(s.ModifiedAt) }
	s.Current = s.Current && !slices.ContainsFunc(snapshotsOf(tx, s.VMID), later)
	if s.Current {
		moveCurrent(tx, s.VMID, "")
	}
	Snapshots.put(tx, s)
	return nil
}
