package backup

import (
	"cmp"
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

// adoptionNotes warns of a new name in adopts that no backup has. A file may still name it: the store may be attached later.
func adoptionNotes(plan *service.Plan, p *api.BackupPolicy) (notes []api.Note) {
	key := api.Key(p.Tenant, p.Name)
	had := cmp.Or(fsm.BackupPolicies.Get(plan.Before, key), &api.BackupPolicy{}).Adopts
	unknown := slices.DeleteFunc(slices.Clone(p.Adopts), func(name string) bool { return slices.Contains(had, name) })
	for b := range fsm.Backups.Prefix(plan.After, p.Tenant+"/") {
		if unknown = slices.DeleteFunc(unknown, func(name string) bool { return name == b.Policy }); len(unknown) == 0 {
			break
		}
	}
	for _, name := range unknown {
		notes = append(notes, plannote.Warning("backup_retention", "backup_policy %s adopts nothing from %s: no backup has that policy",
			key, name).On(api.KindBackupPolicy, key))
	}
	return notes
}
