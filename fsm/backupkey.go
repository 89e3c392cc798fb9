package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// RecoveryKeysOf lists the public keys that open a store, or will after its next maintenance. A store that is not open has none.
func RecoveryKeysOf(r Reader, store *api.BackupStore) []string {
	switch state := BackupStoreStates.Get(r, store.Name); {
	case state == nil || state.Generation == 0:
		return nil
	case len(store.RecoveryKeys) == 0:
		return state.Recipients
	}
	return store.RecoveryKeys
}

// checkRecoveryKeys lets an edit remove a recovery key only if it names that key as retired, and never brings one back.
func checkRecoveryKeys(tx *Tx, before, after *api.BackupStore) *api.Error {
	if tx.ClusterVersion() < VersionStoreReports {
		return nil
	}
	var current, retired []string
	if before != nil {
		current = RecoveryKeysOf(tx, before)
		retired = before.RetiredKeys
	}
	if len(after.RecoveryKeys) == 0 {
		after.RecoveryKeys = current
	}
	after.RetiredKeys = api.RetireKeys(retired, after.RetiredKeys, nil)
	if revived := after.OutdatedKeys(after); len(revived) > 0 {
		return retiredKey("recovery_keys", revived[0], after.Name)
	}
	if dropped := api.KeysNotIn(current, slices.Concat(after.RecoveryKeys, after.RetiredKeys)); len(dropped) > 0 {
		return api.Invalid("recovery_keys", "lacks the recovery key %s, which would stop opening the store", dropped[0]).
			Do("keep the key, or confirm by adding it to retired_keys")
	}
	if len(current) > 0 && !slices.Equal(current, after.RecoveryKeys) {
		return checkNoKeyRotation(tx, after.Name, "")
	}
	return nil
}

func retiredKey(field, key, store string) *api.Error {
	return api.Invalid(field, "names the retired key %s", key).Do("for the current keys, run: debvisor backup-store show %s", store)
}

// checkNoKeyRotation refuses a new recovery key that an unfinished rotation would retire without having named it.
func checkNoKeyRotation(tx *Tx, store, exceptTask string) *api.Error {
	for t := range Tasks.By(tx, "active", api.KindBackupStore+"/"+store) {
		if t.Name != exceptTask && maintainArgs(t).RecoveryKey != "" {
			return api.Errorf(api.CodeConflict, "task %s is replacing its recovery keys", t.Name).On(api.KindBackupStore, store).
				Do("wait for the task, or cancel it")
		}
	}
	return nil
}

// checkKeyRotation checks a task that is to replace all recovery keys with key.
func checkKeyRotation(tx *Tx, t *api.Task, key string) *api.Error {
	switch {
	case key == "":
		return nil
	case tx.ClusterVersion() < VersionStoreReports: // as releases without the argument refuse it
		return api.Invalid("args", "are not understood").On(api.KindTask, t.Name)
	case slices.Contains(BackupStores.Get(tx, t.Object).RetiredKeys, key):
		return retiredKey("recovery_key", key, t.Object)
	}
	return checkNoKeyRotation(tx, t.Object, t.Name)
}

// adoptRecoveryKeys brings the definition of a store up to date with what a task has found in the store, or saved there.
func adoptRecoveryKeys(tx *Tx, t *api.Task, in *StoreUpdate) {
	if tx.ClusterVersion() < VersionStoreReports {
		return
	}
	have := BackupStores.Get(tx, t.Object)
	store, retired := *have, in.Retired
	if key := maintainArgs(t).RecoveryKey; in.KeySaved && key != "" {
		retired = RecoveryKeysOf(tx, have)
		store.RecoveryKeys = []string{key}
	} else if len(store.RecoveryKeys) == 0 {
		store.RecoveryKeys = in.Recipients
	}
	store.RetiredKeys = api.RetireKeys(store.RetiredKeys, retired, store.RecoveryKeys)
	if !slices.Equal(store.RecoveryKeys, have.RecoveryKeys) || !slices.Equal(store.RetiredKeys, have.RetiredKeys) {
		BackupStores.put(tx, store)
	}
}
