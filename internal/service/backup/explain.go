package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func presentBackup(s *service.Story, key string) string {
	b := fsm.Backups.Get(s.View, key)
	return fmt.Sprintf("backup %s of vm %s from %s in store %s is %s%s%s", key, b.VM, b.Time.UTC().Format(time.RFC3339), b.Store,
		b.StateText(), service.ReasonText(b.Reason), service.ReasonText(b.Damage))
}

func presentPolicy(s *service.Story, key string) string {
	p := fsm.BackupPolicies.Get(s.View, key)
	if p.Disabled {
		return "backup_policy " + key + " is disabled"
	}
	now := s.Caller.Now()
	text := fmt.Sprintf("backup_policy %s %s; its next slot is %s", key, coverageText(s.Caller, s.View, p),
		p.Schedule().Next(now).Format(time.RFC3339))
	if deletes := retentionText(s.Caller, s.View, p); deletes != "" {
		text += "; it " + deletes
	}
	if !p.InWindow(now) {
		text += "; backups wait for its window, " + p.Window
	}
	if err := fsm.WritableStore(s.View, p.Store); err != nil {
		text += "; no backup starts: " + err.Error()
	}
	return text
}

func presentStore(s *service.Story, key string) string {
	state := fsm.BackupStoreStates.Get(s.View, key)
	return fmt.Sprintf("backup_store %s is in state %s%s", key, state.Text(), service.ReasonText(state.Error))
}

// planNotes says in a plan what becomes of backups, and removes the cluster's own records from it.
func planNotes(caller service.Caller, plan *service.Plan) error {
	plan.Changes = slices.DeleteFunc(plan.Changes, func(c api.Change) bool {
		return c.Kind == api.KindBackupStoreState || c.Kind == fsm.VolumeRestores.Kind() || c.Kind == fsm.BackupDefinitions.Kind()
	})
	for _, c := range plan.Changes {
		switch b, p := fsm.Backups.Get(plan.After, c.Key), fsm.BackupPolicies.Get(plan.After, c.Key); {
		case c.Kind == api.KindBackupStore && c.Action() == "delete":
			plan.Notes = append(plan.Notes, api.PlanWarning+"the cluster removes its keys and backup records for store "+c.Key+
				"; the data stays in the store and can be opened only with the recovery key")
		case c.Kind == api.KindBackup && b != nil && b.State == api.BackupDeleting:
			plan.Notes = append(plan.Notes, "backup "+c.Key+" is deleted permanently")
		case c.Kind == api.KindBackupPolicy && p != nil && !p.Disabled:
			plan.Notes = append(plan.Notes, "backup_policy "+c.Key+" "+coverageText(caller, plan.After, p))
			if deletes := retentionText(caller, plan.After, p); deletes != "" {
				plan.Notes = append(plan.Notes, api.PlanWarning+"backup_policy "+c.Key+" "+deletes)
			}
		}
	}
	return nil
}

// coverageText says which VMs a policy backs up.
func coverageText(reader service.Caller, view *fsm.View, p *api.BackupPolicy) string {
	may := PermissionsOf(reader, view, p)
	var covered []*api.Meta
	for _, vm := range coveredVMs(view, p) {
		if may.BackUp(vm) {
			covered = append(covered, &vm.Meta)
		}
	}
	if len(covered) == 0 {
		return "covers no VM"
	}
	return "covers " + visibleNames(reader, api.KindVM, "", covered)
}

// retentionText says which backups a policy deletes now; empty if none.
func retentionText(reader service.Caller, view *fsm.View, p *api.BackupPolicy) string {
	may := PermissionsOf(reader, view, p)
	var expired []*api.Meta
	for _, key := range fsm.ExpiredByPolicy(view, p, reader.Now()) {
		if b := fsm.Backups.Get(view, key); may.Delete(b) {
			expired = append(expired, &b.Meta)
		}
	}
	if len(expired) == 0 {
		return ""
	}
	return "permanently deletes the backups " + visibleNames(reader, api.KindBackup, p.Tenant+"/", expired)
}

// visibleNames names the objects that the reader may see, and counts the others.
func visibleNames(reader service.Caller, kind, prefix string, objects []*api.Meta) string {
	var names []string
	for _, o := range objects {
		if reader.Decide(authz.Read, kind, o).Allowed {
			names = append(names, prefix+o.Name)
		}
	}
	hidden := len(objects) - len(names)
	if hidden == 0 {
		return service.FirstOf(names)
	}
	return strings.TrimSpace(fmt.Sprintf("%s (%d hidden)", service.FirstOf(names), hidden))
}
