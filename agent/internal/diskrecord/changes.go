package diskrecord

import (
	"github.com/debvisor/debvisor/agent/internal/poolrecord"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Follow updates the records for what has changed since a complete Sync, if that affects only single VMs that keep their disks.
// It returns false if another Sync is needed.
func (k *Keeper) Follow(synced, view *fsm.View) bool {
	changed, ok := poolrecord.ChangedSince(k.node.State(), synced, view)
	if !ok || fsm.FormerCopies.Watch(synced) != fsm.FormerCopies.Watch(view) {
		return false
	}
	for s := range fsm.LocalStandbys.By(view, "node", k.node.Name()) {
		if !changed.VMs[s.Name] && s == fsm.LocalStandbys.Get(synced, s.Name) {
			continue
		}
		if s.Unconfirmed || s.Previous != nil {
			return false
		}
		for _, d := range s.Disks {
			changed.Volumes[d.Volume] = true
		}
	}
	for id := range changed.Volumes {
		if !k.followChangedVolume(view, id) {
			return false
		}
	}
	for id := range changed.VMs {
		if !k.followEdit(view, id) {
			return false
		}
	}
	return true
}

// followChangedVolume is syncDisks for one volume. It returns false if that fails, or the records of snapshots may have to change.
func (k *Keeper) followChangedVolume(view *fsm.View, id string) bool {
	k.mu.Lock()
	_, known := k.volumes.values[id]
	unsearched := len(k.unsearched.values) > 0
	k.mu.Unlock()
	user, err := k.followVolume(id)
	if err != nil || unsearched {
		return false
	}
	if user == "" {
		return true
	}
	for range fsm.Snapshots.By(view, "vm_id", user) {
		if !known {
			return false
		}
	}
	unreported, err := k.followVM(user)
	return unreported == nil && err == nil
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
			here = here || user == id || v.Restored() || v.Continues != "" // see recoveredVMs
		}
	}
	if !here {
		return true
	}
	unreported, err := k.followVM(id)
	return unreported == nil && err == nil
}
