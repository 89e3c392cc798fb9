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

// noteRollbacks names the safety snapshot of a rollback, the disks that it detaches or cannot attach, and the drives that stay empty.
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
		if args.Safety != "" {
			plan.Add(plannote.Info("safety_snapshot", "a safety snapshot saves the current state of vm %s first", after.Name).
				On(api.KindVM, t.Object))
		}
		for _, d := range saved.Disks {
			if _, attached := after.Disk(d.Name); !attached {
				plan.Add(plannote.Warning("disk_missing", "vm %s does not get disk %s back, because its volume was deleted", after.Name, d.Name).
					On(api.KindVM, t.Object))
			}
		}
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

// noteSafeRollbacks names the jobs whose rollbacks change with the activation of cluster version 7.
func noteSafeRollbacks(c service.Caller, plan *service.Plan) {
	if plan.Before.ClusterVersion() >= fsm.Version7 || plan.After.ClusterVersion() < fsm.Version7 {
		return
	}
	for job := range fsm.Jobs.All(plan.After) {
		key := api.Key(job.Tenant, job.Name)
		if job.Action != nil && job.Action.FullVerb() == api.TaskSnapshotRevert && job.Action.Args["safety"] == "" && c.Sees(api.KindJob, key) {
			plan.Add(plannote.Info("safety_snapshot", `job %s takes a safety snapshot before each rollback, unless it gets the argument `+
				`safety = "false"`, key).On(api.KindJob, key))
		}
	}
}
