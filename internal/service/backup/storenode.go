package backup

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// Locator is the backend that asks a node for a store.
type Locator interface {
	// HasStore reports within seconds whether the node finds the store in its own file systems.
	HasStore(ctx context.Context, node, store string) (bool, error)
}

// storeNodeNotes names the node that gets the directory of a new store, unless the user has chosen it and it has no disks of VMs.
func storeNodeNotes(plan *service.Plan, name string) []api.Note {
	store := fsm.BackupStores.Get(plan.After, name)
	if fsm.BackupStores.Get(plan.Before, name) != nil || !store.Directory() || store.ForStandbys() || store.NFS != "" || store.SMB != "" {
		return nil
	}
	node := fsm.BackupNode(plan.After, &api.Task{Object: name})
	if store.Node != "" {
		node = fsm.Nodes.Get(plan.After, store.Node)
	}
	if node == nil {
		return nil
	}
	note := plannote.Info("store_node", "backup_store %s uses the directory on node %s", store.Name, node.Name)
	for vm := range fsm.VMs.All(plan.After) {
		if fsm.DiskNode(plan.After, vm) == node.Name {
			note = plannote.Warning("copies_on_one_node", "%s, which also has the disks of VMs; unless the directory is on a share, "+
				"losing that node would lose both", note.Text)
			return []api.Note{note.On(api.KindBackupStore, store.Name)}
		}
	}
	if store.Node != "" {
		return nil
	}
	return []api.Note{note.On(api.KindBackupStore, store.Name)}
}

// movedStoreNotes warns if a directory is given to a node that does not have it.
func movedStoreNotes(c service.Caller, plan *service.Plan, name string) []api.Note {
	was := fsm.BackupStores.Get(plan.Before, name)
	store := fsm.BackupStores.Get(plan.After, name)
	locator, ok := service.Backend[Locator](c)
	if !ok || was == nil || was.URL != store.URL || !store.Directory() || store.NFS != "" || store.SMB != "" {
		return nil
	}
	state := fsm.BackupStoreStates.Get(plan.Before, name)
	if store.Node == "" || store.Node == state.Node || state.Generation == 0 {
		return nil
	}
	if found, err := locator.HasStore(c.Context(), store.Node, name); found || err != nil {
		return nil
	}
	return []api.Note{plannote.Warning("store_stranded", "node %s does not have backup_store %s at %s, so its backups fail; "+
		"first mount the share there, or copy the directory", store.Node, name, store.URL).On(api.KindBackupStore, name)}
}
