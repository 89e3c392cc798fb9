package poolrecord

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Changed names the objects whose records may be outdated.
type Changed struct {
	VMs     map[string]bool // by ID; includes the users of Volumes
	Volumes map[string]bool // by ID
}

// ChangedSince reads the audit records between two views. It returns false unless all changes are ordinary ones to single VMs:
// creation, placement, migration, power, and edits that keep the disks. The rounds of standbys leave no audit records.
func ChangedSince(state *fsm.FSM, since, view *fsm.View) (Changed, bool) {
	changed := Changed{VMs: map[string]bool{}, Volumes: map[string]bool{}}
	changes, ok := state.ChangesSince(since.Index(), view)
	if !ok || recovering(since) || recovering(view) || since.ClusterVersion() != view.ClusterVersion() ||
		fsm.VolumeRestores.Watch(since) != fsm.VolumeRestores.Watch(view) {
		return changed, false
	}
	for i := range changes {
		if !changed.add(view, &changes[i]) {
			return changed, false
		}
	}
	return changed, true
}

func recovering(view *fsm.View) bool {
	return fsm.PendingRestore(view) != nil || fsm.VMRecords.Len(view) > 0
}

func (all Changed) add(view *fsm.View, c *api.Change) bool {
	created := len(c.Before) == 0
	switch c.Kind {
	case api.KindTask, api.KindBackup, api.KindBackupStoreState, api.KindAlert, api.KindNode, fsm.LocalStandbys.Kind():
		return true
	case api.KindInstance:
		all.VMs[c.Key] = true
		return true
	case api.KindVM:
		vm := fsm.VMs.Get(view, c.Key)
		var before api.VM
		if vm == nil || !created && (json.Unmarshal(c.Before, &before) != nil || !slices.Equal(before.Disks, vm.Disks)) {
			return false
		}
		all.VMs[vm.ID] = true
		return true
	case api.KindVolume:
		return created && all.addVolume(view, fsm.Volumes.Get(view, c.Key))
	case api.KindReplica:
		id, _, _ := strings.Cut(c.Key, ".")
		for v := range fsm.Volumes.By(view, fsm.IndexObjectID, id) {
			return all.addVolume(view, v)
		}
	}
	return false
}

func (all Changed) addVolume(view *fsm.View, v *api.Volume) bool {
	if v == nil {
		return false
	}
	all.Volumes[v.ID] = true
	for vm := range fsm.VMs.By(view, "volume", api.Key(v.Tenant, v.Name)) {
		all.VMs[vm.ID] = true
	}
	return true
}
