package backup

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// rollbackNotes warns of the labels that a snapshot rollback takes from a VM. t may be any task, or nil.
func rollbackNotes(view *fsm.View, t *api.Task) []api.Note {
	var args api.SnapshotRevertArgs
	if t == nil || t.Verb != api.TaskSnapshotRevert || t.Ended() || json.Unmarshal(t.Args, &args) != nil {
		return nil
	}
	vm := fsm.VMs.Get(view, t.Object)
	if vm == nil {
		return nil
	}
	snapshot := fsm.Snapshots.Get(view, api.Key(vm.Tenant, api.SnapshotName(vm.Name, args.Name)))
	if snapshot == nil || snapshot.Definition == nil {
		return nil
	}
	after := fsm.Restored(vm, snapshot)
	var lost []string
	for key, value := range vm.Labels {
		if key != api.ManagedLabel && after.Labels[key] != value {
			lost = append(lost, key+"="+value)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	slices.Sort(lost)
	keep := cmdline.New("vm label %s %s", vm.Name, lost[0])
	keep.Words = append(keep.Words, lost[1:]...)
	warning := plannote.Warning("labels_lost", "vm %s loses the labels %s[[; to keep them, then run: %s]]", vm.Name,
		cmdline.Quote(lost...), keep)
	return []api.Note{warning.On(api.KindVM, t.Object)}
}
