package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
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
	if deletes := retentionText(s.Caller, p, expiring(s.Caller, s.View, p)); deletes != "" {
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
	status, _ := Protection(s.Caller.Evidence(s.Caller.Context(), s.View)).Store(state)
	if s.Caller.TenantBound() { // the verdict counts the backups of all tenants
		status.Error = cmp.Or(state.Outage, state.Error)
	}
	text := fmt.Sprintf("backup_store %s is in state %s%s", key, status.State, service.ReasonText(status.Error))
	if state.Warning != "" {
		text += "; " + api.PlanWarning + state.Warning
	}
	return text
}

// planNotes says in a plan what becomes of backups, and removes the cluster's own records from it.
func planNotes(caller service.Caller, plan *service.Plan) error {
	plan.Add(keyNotes(plan)...)
	plan.Add(resetNotes(plan)...)
	plan.Add(assignmentNotes(plan)...)
	plan.Add(addressNotes(plan)...)
	plan.HideWithRevisions(func(c api.Change) bool { return fsm.IsStoreBookkeeping(c.Kind) })
	plan.Hide(func(c api.Change) bool {
		return c.Kind == api.KindBackupStoreState || c.Kind == fsm.VolumeRestores.Kind() || c.Kind == fsm.BackupDefinitions.Kind()
	})
	for _, c := range plan.Changes {
		if c.Kind == api.KindBackupPolicy {
			plan.Add(orphanNotes(plan, c.Key)...)
		}
		switch b, p := fsm.Backups.Get(plan.After, c.Key), fsm.BackupPolicies.Get(plan.After, c.Key); {
		case c.Kind == api.KindBackupStore && c.Action() == "delete" && !holdsOnlyPoints(plan.Before, c.Key):
			plan.Add(removalNote(plan, c.Key))
		case c.Kind == api.KindBackup && b != nil && b.State == api.BackupDeleting:
			plan.Add(plannote.Info(plannote.DataDeleted, "backup %s is deleted permanently", c.Key).On(c.Kind, c.Key))
		case c.Kind == api.KindBackup && b != nil && !b.HeldAt.IsZero() && !b.AlsoKept && marksBackup(plan):
			plan.Add(plannote.Info("backup_retention", "backup %s stays held for an incident", c.Key).On(c.Kind, c.Key))
		case c.Kind == api.KindBackupStore && c.Action() != "delete":
			plan.Add(lockNotes(plan, c.Key)...)
			plan.Add(scrubNotes(plan, c.Key)...)
			plan.Add(storeNodeNotes(plan, c.Key)...)
			plan.Add(movedStoreNotes(caller, plan, c.Key)...)
		case c.Kind == api.KindVM:
			plan.Add(vmNotes(plan, c.Key)...)
		case c.Kind == api.KindBackupPolicy && p != nil && !p.Disabled:
			plan.Add(plannote.Info(plannote.BackupCoverage, "backup_policy %s %s", c.Key, coverageText(caller, plan.After, p)).
				On(c.Kind, c.Key))
			plan.Add(anomalyNotes(p)...)
			plan.Add(adoptionNotes(plan, p)...)
		}
	}
	return nil
}

// addressNotes warns of a restored VM whose addresses other VMs have taken.
func addressNotes(plan *service.Plan) (notes []api.Note) {
	for _, op := range plan.Operations {
		var in fsm.BackupRestore
		if op.Op != fsm.RestoreBackup.Op() || json.Unmarshal(op.Body, &in) != nil || in.VM == nil {
			continue
		}
		key := api.Key(in.VM.Tenant, in.VM.Name)
		if vm := fsm.VMs.Get(plan.After, key); vm != nil {
			for _, lost := range vm.LostAddresses(in.VM) {
				notes = append(notes, plannote.Warning("address_changed", "vm %s: %s", vm.Name, lost).On(api.KindVM, key))
			}
		}
	}
	return notes
}

// removalNote needs consent for a store with backups, because no revert brings its keys back.
func removalNote(plan *service.Plan, store string) api.Note {
	code := "backup_store_removal"
	for range fsm.Backups.By(plan.Before, "store", store) {
		code = plannote.DataDeleted
		break
	}
	return plannote.Warning(code, "the cluster removes its keys and backup records for store %s; the data stays in the store and can be "+
		"opened only with the recovery key", store).On(api.KindBackupStore, store)
}

func marksBackup(plan *service.Plan) bool {
	return len(plan.Operations) == 1 && plan.Operations[0].Op == fsm.KeepBackup.Op()
}

// vmNotes reports new exclusions, and recovered disks that get their declared form back.
func vmNotes(plan *service.Plan, key string) (notes []api.Note) {
	was, is := cmp.Or(fsm.VMs.Get(plan.Before, key), &api.VM{}), fsm.VMs.Get(plan.After, key)
	if is == nil {
		return nil
	}
	for _, name := range is.ExcludeFromBackup {
		switch {
		case slices.Contains(was.ExcludeFromBackup, name):
		case name == api.AllPolicies:
			notes = append(notes, plannote.Info("backup_exclusion", "no backup policy backs up vm %s", key).On(api.KindVM, key))
		case fsm.BackupPolicies.Get(plan.After, api.Key(is.Tenant, name)) == nil:
			notes = append(notes, plannote.Warning("backup_exclusion", "vm %s is excluded from backup policy %s, which does not exist",
				key, name).On(api.KindVM, key))
		default:
			notes = append(notes, plannote.Info("backup_exclusion", "backup policy %s skips vm %s", name, key).On(api.KindVM, key))
		}
	}
	for _, d := range is.Disks {
		if d.ExcludeFromBackup && !slices.Contains(was.ExcludedDisks(), d.Name) {
			notes = append(notes, plannote.Info("backup_exclusion", "backup policies omit disk %s of vm %s", d.Name, key).
				On(api.KindVM, key))
		}
		if v := fsm.LostForm(plan.Before, was, d); v != nil && v.ID == fsm.Volumes.Get(plan.After, api.Key(is.Tenant, d.Volume)).ID {
			notes = append(notes, plannote.Warning("recovered_disk",
				"disk %s of vm %s keeps its recovered data, in volume %s; only its declaration changes%s", d.Name, key, d.Volume,
				setAsideText(plan, api.Key(is.Tenant, d.Volume))).On(api.KindVM, key))
		}
	}
	return notes
}

func setAsideText(plan *service.Plan, key string) string {
	if was := fsm.Volumes.Get(plan.Before, key); was != nil {
		for is := range fsm.Volumes.By(plan.After, "id_of", was.ID) {
			if is.Name != was.Name {
				return "; the volume that had this name is kept as " + is.Name
			}
		}
	}
	return ""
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
	if p.AllVMs && isUnused(view, p.Tenant) {
		return "will cover each new VM"
	}
	if len(covered) == 0 {
		return "covers no VM"
	}
	return "covers " + visibleNames(reader, api.KindVM, "", covered, service.FirstOf)
}

// visibleNames names the objects that the reader may see, and counts the others.
func visibleNames(reader service.Caller, kind, prefix string, objects []*api.Meta, join func([]string) string) string {
	var names []string
	for _, o := range objects {
		if reader.Decide(authz.Read, kind, o).Allowed {
			names = append(names, prefix+o.Name)
		}
	}
	hidden := len(objects) - len(names)
	if hidden == 0 {
		return join(names)
	}
	return strings.TrimSpace(fmt.Sprintf("%s (%d hidden)", join(names), hidden))
}

// holdsOnlyPoints reports whether a store serves standbys and has no backup, so that nobody would attach it again.
func holdsOnlyPoints(view *fsm.View, name string) bool {
	for b := range fsm.Backups.By(view, "store", name) {
		if b.State != api.BackupDeleting {
			return false
		}
	}
	store := fsm.BackupStores.Get(view, name)
	return store != nil && store.ForStandbys()
}
