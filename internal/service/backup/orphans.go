package backup

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// orphanNotes counts the backups that lose their policy by a change to it, or that a new policy with its name leaves alone.
func orphanNotes(plan *service.Plan, key string) (notes []api.Note) {
	tenant, name := api.SplitKey(key)
	isNew := fsm.BackupPolicies.Get(plan.Before, key) == nil
	counts := map[string]int{}
	for b := range fsm.Backups.Prefix(plan.After, tenant+"/") {
		if b.State != api.BackupReady || fsm.PolicyOfBackup(plan.After, b) != nil {
			continue
		}
		if had := fsm.PolicyOfBackup(plan.Before, b); had != nil && had.Name == name || isNew && b.Policy == name {
			counts[b.Policy]++
		}
	}
	for _, former := range slices.Sorted(maps.Keys(counts)) {
		notes = append(notes, plannote.Info("backup_retention", "no policy deletes the backups of the former policy %s (%d); to hand them "+
			"over, add that name to adopts of a policy[[: %s]]", former, counts[former], cmdline.New("backup-policy set NAME --adopts %s", former)).
			On(api.KindBackupPolicy, key))
	}
	return notes
}
