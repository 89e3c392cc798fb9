package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// WentBack reports whether a volume lacks a rollback or the writes in one of its backups, and the state does not say so yet. The
// volume has the mark of a backup in that store, or else that stamp in its pool's record.
func WentBack(r Reader, v *api.Volume, stamp time.Time, store string) bool {
	vm := first(VMs.By(r, "volume", keyOf(&v.Meta)))
	if vm == nil {
		return false
	}
	for _, fork := range v.Forks {
		if fork.Cause == api.ForkStorage {
			stamp = latest(stamp, fork.Time)
		}
	}
	for b := range Backups.By(r, "vm_id", vm.ID) {
		disk := b.DiskOfVolume(v.ID)
		if disk == nil || !b.Time.After(stamp) {
			continue
		}
		if store == "" && disk.Stamped && disk.Pool == v.Pool || b.Store == store && disk.Marked && b.CopyOf == "" {
			return true
		}
	}
	return store == "" && lacksRollback(r, v, stamp)
}

func lacksRollback(r Reader, v *api.Volume, stamp time.Time) bool {
	for stored := range Replicas.By(r, "of_id", v.ID) {
		if stored.Pool == v.Pool && stored.RolledBackAt.After(stamp) {
			return true
		}
	}
	return false
}

// RollbackStamp is the first instant after a volume's last rollback; zero: it has had none.
func RollbackStamp(r Reader, v *api.Volume) (stamp time.Time) {
	for _, fork := range forksOf(r, v) {
		if fork.Cause == api.ForkRollback {
			stamp = fork.Time.Add(time.Nanosecond)
		}
	}
	return stamp
}

// VolumeStamp is the body of volume.went_back and volume.stamped.
type VolumeStamp struct {
	Node     string    `json:"node"`
	Epoch    uint64    `json:"epoch"`
	VolumeID string    `json:"volume_id"`
	Stamp    time.Time `json:"stamp"`            // in the volume's record, or the time of the backup whose mark it has
	Store    string    `json:"store,omitzero"`   // of that backup
	SeenAt   time.Time `json:"seen_at,omitzero"` // later backups hold the volume as it is now; zero: the time of the entry
}

// ReportWentBack records that a volume's storage has returned from a snapshot of its own, which leaves its later backups behind.
var ReportWentBack = effect("volume.went_back", func(tx *Tx, in VolumeStamp) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	if in.SeenAt.After(tx.Time) {
		in.SeenAt = tx.Time
	}
	v := first(Volumes.By(tx, IndexObjectID, in.VolumeID))
	if v != nil && WentBack(tx, v, in.Stamp, in.Store) {
		recordFork(tx, v, api.DiskFork{Cause: api.ForkStorage, From: lastTrusted(tx, v, in), Time: in.SeenAt, LeftBehind: true})
	}
	return nil
}).forAgents().from(Version5)

// lastTrusted is the instant to which a volume has gone back. If that has undone a rollback, it may hold the discarded data again. Its
// last clean backup then counts as left behind too, so that it is kept and reported.
func lastTrusted(r Reader, v *api.Volume, in VolumeStamp) time.Time {
	if !RollbackStamp(r, v).After(in.Stamp) {
		return in.Stamp
	}
	vm := first(VMs.By(r, "volume", keyOf(&v.Meta)))
	backups := BackupsOf(r, vm.Tenant, vm.ID)
	descent := NewDescent(r, vm, backups)
	for _, b := range backups {
		if !descent.protects(b) || !in.SeenAt.IsZero() && b.Time.After(in.SeenAt) {
			continue
		}
		if b.Time.After(in.Stamp) {
			break
		}
		return b.Time.Add(-time.Nanosecond)
	}
	return in.Stamp
}

// ReportRollbackStamp says that the record in a volume's shared pool has the stamp of its last rollback.
var ReportRollbackStamp = effect("volume.stamped", func(tx *Tx, in VolumeStamp) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	v := first(Volumes.By(tx, IndexObjectID, in.VolumeID))
	if v == nil || !RollbackStamp(tx, v).Equal(in.Stamp) {
		return nil
	}
	for _, row := range slices.Collect(Replicas.By(tx, "of_id", v.ID)) {
		stored := *row
		stored.RolledBackAt = in.Stamp.UTC()
		Replicas.put(tx, stored)
	}
	return nil
}).forAgents().from(Version5)
