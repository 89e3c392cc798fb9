package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// A backup has two independent marks: a user keeps it, and an incident holds it. Kept is set while it has either. During a hold, Note
// belongs to the hold, and the other mark waits in AlsoKept and KeepNote. Before cluster version 6, each mark replaces the other.

// keepMark returns the mark that outlasts a hold.
func keepMark(b *api.Backup) (kept bool, note string) {
	if b.HeldAt.IsZero() {
		return b.Kept, b.Note
	}
	return b.AlsoKept, b.KeepNote
}

func setKeepMark(r Reader, b *api.Backup, kept bool, note string) {
	if !b.HeldAt.IsZero() && r.ClusterVersion() >= Version6 {
		b.AlsoKept = kept
		b.KeepNote = note
		return
	}
	b.Kept = kept
	b.Note = note
	b.HeldAt = time.Time{}
}

// beginHold expects a backup that is not held.
func beginHold(b *api.Backup, now time.Time, note string) {
	if b.Kept {
		b.AlsoKept = true
		b.KeepNote = b.Note
	}
	b.Kept = true
	b.Note = note
	b.HeldAt = now
}

func endHold(b *api.Backup) {
	b.Kept, b.Note = keepMark(b)
	b.AlsoKept = false
	b.KeepNote = ""
	b.HeldAt = time.Time{}
}

// addStoredMarks gives a backup the marks that its store has recorded, and removes none.
func addStoredMarks(tx *Tx, b *api.Backup, stored api.BackupHold) {
	if stored.Incident && b.HeldAt.IsZero() {
		beginHold(b, tx.Time, stored.Note)
	}
	if kept, _ := keepMark(b); !kept && (stored.AlsoKept || stored.Kept && !stored.Incident) {
		setKeepMark(tx, b, true, stored.Note)
	}
}
