package vm

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteRollbacks names the disks that a rollback detaches, and the drives that it leaves empty.
func noteRollbacks(plan *service.Plan) {
	for _, c := range plan.Changes {
		if c.Kind != api.KindTask || len(c.Before) > 0 {
			continue
		}
		t := fsm.Tasks.Get(plan.After, c.Key)
		var args api.SnapshotRevertArgs
		if t == nil || t.Verb != api.TaskSnapshotRevert || json.Unmarshal(t.Args, &args) != nil {
			continue
		}
		outcome := plan.Foresee(t)
		if outcome == nil {
			continue
		}
		after := fsm.VMs.Get(outcome, t.Object)
		noteDetachedDisks(plan, outcome, after)
		saved := fsm.Snapshots.Get(outcome, api.Key(after.Tenant, api.SnapshotName(after.Name, args.Name))).Definition
		for i, drive := range saved.CDROMs {
			if after.CDROMs[i].Image != drive.Image {
				plan.Add(plannote.Warning("iso_deleted", "drive %s of vm %s stays empty, because image %s was deleted",
					drive.Name, after.Name, drive.Image).On(api.KindVM, t.Object))
			}
		}
	}
}

func noteDetachedDisks(plan *service.Plan, outcome *fsm.View, after *api.VM) {
	for _, d := range service.VMIn(plan.Before, after).Disks {
		key := api.Key(after.Tenant, d.Volume)
		volume := fsm.Volumes.Get(plan.Before, key)
		if volume == nil || slices.ContainsFunc(after.Disks, func(then api.Disk) bool { return then.Volume == d.Volume }) {
			continue
		}
		for kept := range fsm.Volumes.By(outcome, fsm.IndexObjectID, volume.ID) {
			note := plannote.Warning("disk_detached", "disk %s was added after the snapshot, so it is detached and kept as volume %s",
				d.Name, kept.Name).On(api.KindVM, api.Key(after.Tenant, after.Name)).On(api.KindVolume, key)
			attach := cmdline.New("vm disk attach %s %s --volume %s", after.Name, d.Name, kept.Name).For(after)
			plan.Add(plannote.Advise(note, "; to use it afterward, run: ", attach))
		}
	}
}
