package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// StoreReset is the body of backup_store.reset.
type StoreReset struct {
	Name string `json:"name"`
}

// ResetBackupStore replaces a store whose data is lost by an empty one with the same settings and recovery keys. Its policies stay.
// The new store has new IDs and keys, so that nothing takes the old one's blocks for present. No stored data is deleted.
var ResetBackupStore = transition("backup_store.reset", BackupStores, func(tx *Tx, in StoreReset) (*api.BackupStore, *api.Error) {
	old := BackupStores.Get(tx, in.Name)
	if old == nil {
		return nil, BackupStores.base.conflict(in.Name, 0, 0)
	}
	if err := resetObstacle(tx, old); err != nil {
		return nil, err.OnMissing(api.KindBackupStore, in.Name)
	}
	fresh := *old
	fresh.Meta = api.Meta{Name: old.Name, Labels: old.Labels}
	fresh.RecoveryKeys = RecoveryKeysOf(tx, old)
	node := BackupStoreStates.Get(tx, in.Name).Node
	releaseLostBackups(tx, in.Name)
	if err := checkBackupStore(tx, old, nil); err != nil {
		return nil, err
	}
	BackupStores.delete(tx, in.Name)
	if _, err := BackupStores.applyPut(tx, fresh); err != nil {
		return nil, err
	}
	if state := *BackupStoreStates.Get(tx, in.Name); Nodes.Get(tx, node) != nil { // other nodes may not have the directory
		state.Node = node
		BackupStoreStates.put(tx, state)
	}
	return BackupStores.Get(tx, in.Name), nil
}).forUsers().from(Version6)

// releaseLostBackups ends the holds in one store. A user could only end a hold in all stores, which would expose the surviving copies.
func releaseLostBackups(tx *Tx, store string) {
	for _, b := range slices.Collect(Backups.By(tx, "claimed", store)) {
		if b.Kept {
			released := *b
			released.Kept = false
			Backups.put(tx, released)
		}
	}
}

func resetObstacle(r Reader, store *api.BackupStore) *api.Error {
	if err := checkNotForStandbys(r, store.Name); err != nil {
		return err
	}
	if err := WritableStore(r, store.Name); err != nil {
		return err
	}
	if BackupStoreStates.Get(r, store.Name).Outage == "" {
		return api.Errorf(api.CodeConflict, "is not known to be unavailable, so its backups may be intact").
			Do("check it first: %s", cmdline.CheckStore(store.Name))
	}
	if t := first(Tasks.By(r, "active", api.KindBackupStore+"/"+store.Name)); t != nil {
		return api.Errorf(api.CodeConflict, "is in use by task %s", t.Name).Do("wait for the task, or cancel it")
	}
	return nil
}

// adviseReset continues the refusal of a new store in the place of one that is unavailable.
func adviseReset(r Reader, store *api.BackupStore, err *api.Error) *api.Error {
	if r.ClusterVersion() < Version6 || resetObstacle(r, store) != nil {
		return err
	}
	return err.Do("if the data of that store is permanently lost, reuse it as an empty store: %s",
		cmdline.New("backup-store reset %s", store.Name))
}
