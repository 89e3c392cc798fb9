package diagnosis

import (
	"context"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

// DeletesBackup reports whether an edit begins the deletion of a good backup, which a node completes later.
func (e Edit) DeletesBackup() bool {
	was, existed := e.Before.(*api.Backup)
	is, exists := e.After.(*api.Backup)
	return existed && exists && was.Good() && is.State == api.BackupDeleting
}

// addDeletedBackups says in one fact who has deleted backups of the diagnosed VM.
func (q *inquiry) addDeletedBackups(ctx context.Context, past Past, edits []Edit) {
	var deleted []*subject
	for _, e := range edits {
		if !e.DeletesBackup() || e.Before.(*api.Backup).VMID != q.main.object.Head().ID {
			continue
		}
		if s := q.lookup(e.Kind, e.Key); sourceVisible(q.caller, q.view, s.source(authz.History)) {
			deleted = append(deleted, s)
		}
	}
	if len(deleted) == 0 {
		return
	}
	last := deleted[0]
	changes, err := past.Changes(ctx, last.kind, last.key, neighborRecordsMax)
	i := slices.IndexFunc(changes, Change.DeletesBackup)
	if err != nil || i < 0 {
		q.miss("history")
		return
	}
	text := " was deleted " + q.author(changes[i])
	if len(deleted) > 1 {
		text += fmt.Sprintf("; users have recently deleted %d backups of this VM", len(deleted))
	}
	score := q.changeScore(last, changes[i], true)
	q.addChange(q.scoreIf("backup", score+bonusEnded, scoreBackground), changeFact(last, changes[i], text), true)
}
