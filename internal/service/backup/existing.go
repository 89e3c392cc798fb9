package backup

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

// storeWeakenings reports a shorter lock, and a new location, which a plan cannot check.
func storeWeakenings(s *service.Survey) {
	for was, is := range service.Edited(s, fsm.BackupStores) {
		var texts []string
		if is.Lock < was.Lock {
			texts = append(texts, strength.Change("the lock of its new backups", was.Lock, is.Lock))
		}
		state := fsm.BackupStoreStates.Get(s.View, was.Name)
		moved := is.URL != was.URL || is.NFS != was.NFS || is.SMB != was.SMB
		if moved && state.Generation > 0 && state.Outage == "" {
			texts = append(texts, "its location changes, so it becomes unavailable unless its files are already there")
		}
		s.Weaken(api.RiskBackups, api.KindBackupStore, &is.Meta, texts...)
	}
}

// removedStores reports the VMs whose last backups leave the cluster with their store.
func removedStores(s *service.Survey) {
	if !s.Changed[api.KindBackupStore] {
		return
	}
	removed := func(b *api.Backup) bool { return b.Good() && fsm.BackupStores.Get(s.Plan.After, b.Store) == nil }
	for _, vm := range s.VMs {
		had := fsm.BackupsOf(s.View, vm.Tenant, vm.ID)
		has := fsm.BackupsOf(s.Plan.After, vm.Tenant, vm.ID)
		if slices.ContainsFunc(had, removed) && !slices.ContainsFunc(has, (*api.Backup).Good) {
			s.Weaken(api.RiskBackups, api.KindVM, &vm.Meta, "it has no backup left until its store is attached again")
		}
	}
}

// releases reports the backups that can be deleted again, in one risk for each VM.
func releases(s *service.Survey) {
	firstOfVM := map[string]*api.Backup{}
	for was, is := range service.Edited(s, fsm.Backups) {
		if !was.Kept || is.Kept && (is.AlsoKept || !was.AlsoKept || is.HeldAt.IsZero()) {
			continue
		}
		if firstOfVM[was.VMID] == nil {
			firstOfVM[was.VMID] = was
		}
		text := "these backups are no longer kept, and can be deleted unless they are locked: " + service.Items
		if is.Kept {
			text = "these backups are no longer kept once the hold for the incident is released: " + service.Items
		} else if !was.HeldAt.IsZero() {
			text = "these backups are no longer held for an incident, and can be deleted unless they are locked: " + service.Items
		}
		s.Add(service.Safeguard{Type: api.RiskDeletion, Kind: api.KindBackup, Object: &firstOfVM[was.VMID].Meta, Item: was.Name,
			Loss: func(*fsm.View) string { return text }})
	}
}

// hasLockedBackups is also true after the store's lock was removed.
func hasLockedBackups(view *fsm.View, store string) bool {
	for b := range fsm.Backups.By(view, "store", store) {
		if b.LockedUntil.After(view.Time()) {
			return true
		}
	}
	return false
}
