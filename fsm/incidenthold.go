package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// CopiesHold is the body of backup.hold.
type CopiesHold struct {
	Backups   []string `json:"backups,omitzero"`   // keys
	Snapshots []string `json:"snapshots,omitzero"` // keys
	Release   bool     `json:"release,omitzero"`
	Note      string   `json:"note,omitzero"`
}

// HoldCopies keeps backups and snapshots during an incident, or releases them. It skips those that are gone meanwhile.
var HoldCopies = effect("backup.hold", func(tx *Tx, in CopiesHold) *api.Error {
	if n := max(len(in.Backups), len(in.Snapshots)); n > api.HoldBackupsMax {
		return api.Errorf(api.CodeLimit, "%d copies", n).Allow("at most %d at once", api.HoldBackupsMax)
	}
	for _, key := range in.Backups {
		if row := Backups.Get(tx, key); row != nil && in.Affects(tx, row) {
			b := in.marked(*row, tx.Time)
			if err := b.Validate(); err != nil {
				return api.AsError(err)
			}
			Backups.put(tx, b)
		}
	}
	for _, key := range in.Snapshots {
		if row := Snapshots.Get(tx, key); row != nil && in.ChangesSnapshot(row) {
			s := *row
			s.Held = !in.Release
			Snapshots.put(tx, s)
		}
	}
	return nil
}).forUsers().from(Version5)

// Affects reports whether the hold or its release changes a backup.
func (in CopiesHold) Affects(r Reader, b *api.Backup) bool {
	return in.ChangesBackup(b) || !in.Release && b.State == api.BackupReady && b.HeldAt.IsZero() && r.ClusterVersion() >= Version6
}

// ChangesBackup is Affects before cluster version 6, where a hold skips a backup that a user keeps.
func (in CopiesHold) ChangesBackup(b *api.Backup) bool {
	if in.Release {
		return !b.HeldAt.IsZero() || b.Anomaly != nil
	}
	return b.State == api.BackupReady && !b.Kept
}

// ChangesSnapshot is false for the temporary snapshot of a clone or an export.
func (in CopiesHold) ChangesSnapshot(s *api.Snapshot) bool {
	if in.Release {
		return s.Held
	}
	return s.State == api.SnapshotReady && !s.Held && !s.ForCopy()
}

func (in CopiesHold) marked(b api.Backup, now time.Time) api.Backup {
	if !in.Release {
		beginHold(&b, now, in.Note)
		return b
	}
	endHold(&b)
	b.Anomaly = nil
	return b
}

func heldVolumes(s *api.Snapshot) (ids []string) {
	for _, d := range s.Disks {
		ids = append(ids, valueIf(s.Held, d.VolumeID)...)
	}
	return ids
}

func heldSnapshotOn(r Reader, v *api.Volume) *api.Snapshot {
	return first(Snapshots.By(r, "held_volume", v.ID))
}

// checkHeldSnapshots refuses to delete a held snapshot, its VM or its volume. It never holds up a failover.
func checkHeldSnapshots(tx *Tx, cmd *anyCommand) *api.Error {
	for _, c := range tx.changes {
		if s := heldSnapshotLost(tx, c, cmd.users && !tx.failingOver); s != nil {
			return api.Errorf(api.CodeConflict, "snapshot %s is held for an incident", s.Name).Naming(api.KindSnapshot, keyOf(&s.Meta)).
				Do("when it is over, run: debvisor backup release --vm %s --tenant %s", s.VM, s.Tenant)
		}
	}
	return nil
}

func heldSnapshotLost(tx *Tx, c change, byUser bool) *api.Snapshot {
	switch c.kind {
	case api.KindSnapshot:
		before, after := sides[api.Snapshot](c)
		if before == nil || !before.Held {
			return nil
		}
		renamed := func(s *api.Snapshot) bool { return s.ID == before.ID }
		removed := after == nil && byUser && !slices.ContainsFunc(snapshotsOf(tx, before.VMID), renamed)
		if removed || after != nil && after.State == api.SnapshotDeleting && before.State == api.SnapshotReady {
			return before
		}
	case api.KindVolume:
		before, _ := sides[api.Volume](c)
		if before != nil && byUser && first(Volumes.By(tx, IndexObjectID, before.ID)) == nil {
			return heldSnapshotOn(tx, before)
		}
	}
	return nil
}

// AnomalyReport comes with a backup that departs sharply from its VM's history.
type AnomalyReport struct {
	Before string        `json:"before"` // manifest of the backup before it
	Reason string        `json:"reason"`
	Hold   time.Duration `json:"hold_ns"`
}

// noteAnomaly keeps the earlier backup in every store that has it.
func noteAnomaly(tx *Tx, next *api.Backup, in *AnomalyReport) {
	for _, row := range BackupsOf(tx, next.Tenant, next.VMID) {
		if row.Manifest == in.Before && row.State == api.BackupReady {
			b := *row
			b.Anomaly = &api.BackupAnomaly{Reason: api.CleanText(in.Reason, api.TextLengthMax),
				Until: tx.Time.Add(min(in.Hold, api.AnomalyHoldMax))}
			Backups.put(tx, b)
		}
	}
}
