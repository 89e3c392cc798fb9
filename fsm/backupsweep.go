package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Lease renewals wait behind an entry, so the deletion of a store removes only BackupSweepRows of its backups. The others are
// hidden from all readers at once, and the leader removes them in steps.

// BackupSweepRows is the most backups of a deleted store that one entry removes, from cluster version 5.
const BackupSweepRows = 500

const kindDeletedStore = "deleted_backup_store"

// deletedStore hides the backups of the store with its name that were created before its revision.
type deletedStore struct{ api.Meta }

// Validate implements api.Object.
func (*deletedStore) Validate() error { return nil }

var deletedStores = table[deletedStore](kindDeletedStore, since[deletedStore](Version5))

// hidesRows reports whether a table has rows that only wait for their removal.
func hidesRows(r Reader, kind string) bool {
	return kind == api.KindBackup && r.counted(kindDeletedStore) > 0
}

// unlessHidden passes on a row, which may be nil.
func unlessHidden(r Reader, kind string, raw any) any {
	if raw != nil && hidesRows(r, kind) && deletionsOf(r).hide(raw) {
		return nil
	}
	return raw
}

// storeDeletions has the index at which each store was deleted.
type storeDeletions map[string]uint64

func deletionsOf(r Reader) storeDeletions {
	all := storeDeletions{}
	for d := range deletedStores.All(r) {
		all[d.Name] = d.Modified
	}
	return all
}

func (all storeDeletions) hide(raw any) bool {
	b := &raw.(*row[api.Backup]).value
	return b.Created < all[b.Store]
}

type visibleRows struct {
	all       rowIterator
	deletions storeDeletions
}

// withoutHidden omits the hidden rows of a table.
func withoutHidden(r Reader, kind string, all rowIterator) rowIterator {
	if !hidesRows(r, kind) {
		return all
	}
	return visibleRows{all, deletionsOf(r)}
}

// Next implements rowIterator.
func (v visibleRows) Next() any {
	for {
		raw := v.all.Next()
		if raw == nil || !v.deletions.hide(raw) {
			return raw
		}
	}
}

// forgetBackupsOf removes the backups of a store that is being deleted. A plan names them all.
func forgetBackupsOf(tx *Tx, store string) *api.Error {
	if tx.ClusterVersion() >= Version5 && !tx.planning {
		if firstStep := storedBackups(tx, store, BackupSweepRows+1); len(firstStep) > BackupSweepRows {
			return hideBackups(tx, store, firstStep[:BackupSweepRows])
		}
	}
	all := slices.Collect(Backups.By(tx, "store", store))
	for _, b := range all {
		if err := BackupInUse(tx, b); err != nil {
			return err.Naming(api.KindBackup, keyOf(&b.Meta))
		}
		forgetBackup(tx, b)
	}
	return nil
}

// storedBackups includes the hidden backups of an earlier store with that name, because skipping them is work too.
func storedBackups(tx *Tx, store string, limit int) (all []*api.Backup) {
	stored := Backups.base.searchStored(tx, "store", store)
	for raw := stored.Next(); raw != nil && len(all) < limit; raw = stored.Next() {
		all = append(all, &raw.(*row[api.Backup]).value)
	}
	return all
}

func hideBackups(tx *Tx, store string, firstStep []*api.Backup) *api.Error {
	for _, b := range backupsPerhapsInUse(tx, store) {
		if err := BackupInUse(tx, b); err != nil {
			return err.Naming(api.KindBackup, keyOf(&b.Meta))
		}
	}
	for _, b := range firstStep { // this also wakes those who watch the table
		forgetBackup(tx, b)
	}
	deletedStores.put(tx, deletedStore{api.Meta{Name: store}})
	return nil
}

// backupsPerhapsInUse finds the backups of a store that BackupInUse may refuse, without reading the others.
func backupsPerhapsInUse(r Reader, store string) []*api.Backup {
	found := slices.Collect(Backups.By(r, "claimed", store))
	for t := range Tasks.Ordered(r, "active") {
		if t.Kind == api.KindBackup {
			found = append(found, Backups.Get(r, t.Object))
		}
	}
	for restore := range VolumeRestores.All(r) {
		found = append(found, Backups.Get(r, restore.Backup), Backups.Get(r, restore.Since))
	}
	return slices.DeleteFunc(found, func(b *api.Backup) bool { return b == nil || b.Store != store })
}

type backupSweep struct {
	Store string `json:"store"`
}

var sweepBackups = effect("backup.sweep", func(tx *Tx, in backupSweep) *api.Error {
	if err := api.CheckName("store", in.Store); err != nil {
		return err
	}
	deletions := deletionsOf(tx)
	if deletions[in.Store] == 0 {
		return nil
	}
	stored := Backups.base.searchStored(tx, "store", in.Store)
	var hidden []*api.Backup
	for raw := stored.Next(); raw != nil && len(hidden) < BackupSweepRows; raw = stored.Next() {
		if deletions.hide(raw) {
			hidden = append(hidden, &raw.(*row[api.Backup]).value)
		}
	}
	for _, b := range hidden {
		forgetBackup(tx, b)
	}
	if len(hidden) < BackupSweepRows {
		deletedStores.delete(tx, in.Store)
	}
	return nil
}).from(Version5)

// NextBackupSweep returns the entry that removes more backups of a deleted store, if any are left.
func NextBackupSweep(r Reader) (_ Entry, due bool) {
	d := first(deletedStores.All(r))
	if d == nil {
		return Entry{}, false
	}
	return sweepBackups.Entry(backupSweep{Store: d.Name}), true
}

// followReplacedBackups completes the removal of a hidden backup whose name a new one has taken.
func followReplacedBackups(tx *Tx) {
	if !hidesRows(tx, api.KindBackup) {
		return
	}
	for _, c := range tx.changes {
		if before, after := sides[api.Backup](c); before != nil && after != nil && before.Created != after.Created {
			dropUnusedDefinition(tx, before.Definition)
		}
	}
}
