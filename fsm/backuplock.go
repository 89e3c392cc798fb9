package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// BackupUnlock is the body of backup.unlock.
type BackupUnlock struct {
	Store   string   `json:"store"`
	Backups []string `json:"backups,omitzero"` // keys; at most BackupSweepRows
	Keys    bool     `json:"keys,omitzero"`    // also the files of retired recovery keys
}

// UnlockBackups lifts locks in a directory. No user may propose it: only root on the leader can ask for it.
var UnlockBackups = effect("backup.unlock", func(tx *Tx, in BackupUnlock) *api.Error {
	if err := WritableStore(tx, in.Store); err != nil {
		return err
	}
	if !BackupStores.Get(tx, in.Store).Directory() {
		return api.Errorf(api.CodeConflict, "is a bucket, whose locks nobody can lift").On(api.KindBackupStore, in.Store)
	}
	if len(in.Backups) > BackupSweepRows {
		return api.Errorf(api.CodeLimit, "%d backups", len(in.Backups)).Allow("at most %d at once", BackupSweepRows)
	}
	for _, key := range in.Backups {
		if row := Backups.Get(tx, key); row != nil && row.Store == in.Store {
			b := *row
			b.LockedUntil = time.Time{}
			Backups.put(tx, b)
		}
	}
	if in.Keys {
		state := *BackupStoreStates.Get(tx, in.Store)
		state.UnlockingKeys = true
		state.FailedAt = time.Time{} // maintenance is due at once
		BackupStoreStates.put(tx, state)
	}
	return nil
}).from(Version5)

func backupLocked(r Reader, b *api.Backup) *api.Error {
	err := api.Errorf(api.CodeConflict, "is locked until %s", b.LockedUntil.UTC().Format(time.RFC3339)).On(api.KindBackup, keyOf(&b.Meta))
	if r.ClusterVersion() >= Version5 && BackupStores.Get(r, b.Store).Directory() {
		return err.Do("wait, or run as root on the leader: debvisor local backup unlock %s %s --tenant %s", b.Store, b.Name, b.Tenant)
	}
	return err
}

// noteSavedLock records the lock that a store itself has. An attach adopts a longer one, unless a user has just set another.
func noteSavedLock(tx *Tx, t *api.Task, state *api.BackupStoreState, saved time.Duration) {
	store := *BackupStores.Get(tx, t.Object)
	edited := store.Lock != 0 && store.Lock != state.SavedLock
	if maintainArgs(t).Attach && !edited && saved > store.Lock {
		store.Lock = saved
		BackupStores.put(tx, store)
	}
	state.SavedLock = saved
}

// HasUnsavedLock reports whether a store has yet to record a change of its lock.
func HasUnsavedLock(r Reader, name string) bool {
	store := BackupStores.Get(r, name)
	return store != nil && r.ClusterVersion() >= Version5 && store.Lock != BackupStoreStates.Get(r, name).SavedLock
}
