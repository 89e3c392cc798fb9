package diskrecord

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Follow updates the records for what has changed since a complete Sync, if that affects only single VMs that keep their disks.
// It returns false if another Sync is needed.
func (k *Keeper) Follow(synced, view *fsm.View) bool {
	changes, ok := k.node.State().ChangesSince(synced.Index(), view)
	if !ok || fsm.PendingRestore(view) != nil || fsm.VMRecords.Len(view) > 0 {
		return false
	}
	if fsm.Volumes.Watch(view) != fsm.Volumes.Watch(synced) || fsm.Replicas.Watch(view) != fsm.Replicas.Watch(synced) {
		return false // the rounds of standbys leave no audit records
	}
	for _, c := range changes {
		switch c.Kind {
		case api.KindTask, api.KindBackup, api.KindBackupStoreState, api.KindAlert:
		case api.KindVM:
			var before api.VM
			vm := fsm.VMs.Get(view, c.Key)
			sameDisks := vm != nil && json.Unmarshal(c.Before, &before) == nil && slices.Equal(before.Disks, vm.Disks)
			if !sameDisks || !k.followEdit(view, vm.ID) {
				return false
			}
		case api.KindInstance:
			if !k.followEdit(view, c.Key) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// followEdit is syncDisks for one VM. It returns false if something has failed, or is to be reported.
func (k *Keeper) followEdit(view *fsm.View, id string) bool {
	k.mu.Lock()
	_, here := k.vms.values[id]
	k.mu.Unlock()
	for vm := range fsm.VMs.By(view, fsm.IndexObjectID, id) {
		for _, d := range vm.Disks {
			v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
			if v == nil {
				return false
			}
			user, err := k.followVolume(v.ID)
			if err != nil {
				return false
			}
			here = here || user == id
		}
	}
	if !here {
		return true
	}
	unreported, err := k.followVM(id)
	return unreported == nil && err == nil
}
