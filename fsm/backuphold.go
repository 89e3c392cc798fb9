package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// HoldReport says which hold a store has for a backup.
type HoldReport struct {
	Manifest string `json:"manifest"`
	api.BackupHold
	Found bool `json:"found,omitzero"` // the task has read it, and not written it
}

func hasUnsavedHold(b *api.Backup) bool {
	hold := b.Hold()
	hold.LaterForks = b.StoredHold.LaterForks // compared by content below
	return b.State == api.BackupReady && (hold != b.StoredHold || !b.LaterForks.Equal(hold.LaterForks))
}

// UnsavedHolds lists the backups whose hold has changed since their store recorded it.
func UnsavedHolds(view *View, store string) []*api.Backup {
	if view.ClusterVersion() < VersionStoreReports {
		return nil
	}
	return slices.Collect(Backups.By(view, "unsaved_hold", store))
}

// noteHold records a store's hold. One that the cluster did not know only adds protection, and cancels a pending deletion.
func noteHold(tx *Tx, store string, in HoldReport) {
	row := BackupOfManifest(tx, store, in.Manifest)
	if row == nil || row.State == api.BackupCreating || row.State == api.BackupFailed {
		return
	}
	b := *row
	b.StoredHold = in.BackupHold
	if in.Note != b.Note {
		b.StoredHold.Note = api.CleanText(in.Note, api.TextLengthMax)
	}
	addStoredForks(tx, &b, in.LaterForks)
	if in.Found && (in.Kept || in.Diverged) {
		if tx.ClusterVersion() >= Version6 {
			addStoredMarks(tx, &b, b.StoredHold)
		} else if in.Incident && !b.Kept {
			b.HeldAt = tx.Time
		}
		b.Kept = b.Kept || in.Kept
		b.Diverged = b.Diverged || in.Diverged
		b.Note = cmp.Or(b.Note, b.StoredHold.Note)
		b.State = api.BackupReady
		b.Reason = ""
	}
	Backups.put(tx, b)
}
