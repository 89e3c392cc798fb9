package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// freezeLimit bounds a quiesced snapshot: then the guest thaws by itself.
const freezeLimit = 20 * time.Second

const phaseRollback = "rolling back the disks"

// onSnapshots is do where this node can keep snapshots.
func (a *Agent) onSnapshots(do do) do {
	return func(ctx context.Context, o *operation) error {
		if a.config.Snapshots == nil {
			return api.Errorf(api.CodeConflict, "the hypervisor on node %s does not support snapshots", a.config.Name)
		}
		return do(ctx, o)
	}
}

// snapshotRow finds a snapshot of the operation's VM; nil: there is none.
func (o *operation) snapshotRow(own string) *api.Snapshot {
	s := fsm.Snapshots.Get(o.view, api.Key(o.vm.Tenant, api.SnapshotName(o.vm.Name, own)))
	if s == nil || s.VMID != o.id {
		return nil
	}
	return s
}

// snapshotSpec resolves the disks of a snapshot to their places on this node.
// Those whose volume is gone, or is another VM's by now, are an error, or left
// out where partly is set.
func (a *Agent) snapshotSpec(ctx context.Context, o *operation, s *api.Snapshot, partly bool) (plugins.SnapshotSpec, error) {
	spec := plugins.SnapshotSpec{ID: s.ID, DomainID: s.VMID, Memory: s.Memory, Machine: s.Machine}
	spec.TPM = o.vm.TPM && o.view.ClusterVersion() >= fsm.Version7 // an earlier release refuses a VM that arrives with it
	for _, d := range s.Disks {
		disk, err := a.snapshotDisk(ctx, o.view, s.VMID, d)
		if err != nil && partly && api.CodeOf(err) == api.CodeNotFound {
			continue
		}
		if err != nil {
			return spec, err
		}
		if err := checkReleased(ctx, a, s.VMID, d.VolumeID); err != nil {
			return spec, err
		}
		spec.Disks = append(spec.Disks, disk)
	}
	return spec, nil
}

// snapshotDisk finds the volume of a disk on this node.
func (a *Agent) snapshotDisk(ctx context.Context, view *fsm.View, vmID string, d api.SnapshotDisk) (plugins.DiskSpec, error) {
	var volume *api.Volume
	for v := range fsm.Volumes.By(view, "id_of", d.VolumeID) {
		volume = v
	}
	if volume == nil {
		return plugins.DiskSpec{}, api.Errorf(api.CodeNotFound, "disk %s (volume %s) was deleted", d.Name, d.Volume)
	}
	for vm := range fsm.VMs.By(view, "volume", api.Key(volume.Tenant, volume.Name)) {
		if vm.ID != vmID {
			return plugins.DiskSpec{}, api.Errorf(api.CodeNotFound, "disk %s (volume %s) now belongs to vm %s", d.Name, d.Volume, vm.Name)
		}
	}
	source, err := a.volumeSource(ctx, view, volume)
	return plugins.DiskSpec{Name: d.Name, Source: source}, err
}

// takeSnapshot carries out api.TaskSnapshot.
func (a *Agent) takeSnapshot(ctx context.Context, o *operation) error {
	var args api.SnapshotArgs
	if err := o.args(&args); err != nil {
		return err
	}
	row := o.snapshotRow(args.Name)
	switch {
	case row == nil:
		return api.Errorf(api.CodeNotFound, "snapshot %s was deleted in the meantime", args.Name)
	case row.State == api.SnapshotReady && row.Task == "":
		return nil // what was reported was accepted, and the answer lost
	}
	return a.keepState(ctx, o, row)
}

// keepState takes the snapshot of a row that is being created and reports it.
// After a failure that will not pass nothing of it is left.
func (a *Agent) keepState(ctx context.Context, o *operation, row *api.Snapshot) error {
	spec, err := a.snapshotSpec(ctx, o, row, false)
	if err != nil {
		return err
	}
	report := a.snapshotReport(o, row)
	report.Memory, report.Quiesced = row.Memory, row.Quiesced
	lenient := row.Why == api.SnapshotBySchedule
	if !o.executing() && (row.Memory || row.Quiesced) {
		if !lenient {
			return a.dropState(ctx, o, row, spec, api.Errorf(api.CodeConflict, "the VM is not running").
				Do("start the VM, or omit memory and quiesce"))
		}
		report.Memory, report.Quiesced, report.Reason, spec.Memory = false, false, "the VM was not running", false
	}
	if report.Quiesced && !o.vm.Freezes() {
		report.Quiesced = false
		report.Reason = `not quiesced: the VM has freeze = "off"`
	}
	o.step(ctx, 10, "taking the snapshot")
	if err := makeSnapshotRoom(ctx, o, row, spec); err != nil {
		return a.dropState(ctx, o, row, spec, err)
	}
	if report.Quiesced {
		err = a.quiesced(ctx, o, spec, &report, lenient)
	} else {
		err = a.snapshot(ctx, o, spec, &report)
	}
	if err != nil {
		return a.dropState(ctx, o, row, spec, err)
	}
	o.step(ctx, 90, "recording the snapshot")
	report.DataBytes = a.measureSnapshot(ctx, o.view, row)
	if err := a.proposeSnapshot(ctx, fsm.ReportSnapshot.Entry(report)); err != nil {
		if refusal := *api.AsError(err); refusal.Code == api.CodeLimit && refusal.Kind == api.KindTenant {
			refusal.Code = api.CodeConflict // another attempt would exceed the quota too
			return a.dropState(ctx, o, row, spec, &refusal)
		}
		return err
	}
	if err := a.diskRecords.NoteSnapshot(report.Snapshot); err != nil {
		a.log.Warn("cannot record a snapshot on this node yet", "snapshot", report.Snapshot, "error", err)
	}
	return nil
}

// measureSnapshot finds the data of its disks, by volume ID. For a disk that it omits, the last measurement counts.
func (a *Agent) measureSnapshot(ctx context.Context, view *fsm.View, row *api.Snapshot) map[string]int64 {
	if view.ClusterVersion() < fsm.Version7 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.config.Timings.Answer)
	defer cancel()
	measured := map[string]int64{}
	for _, d := range row.Disks {
		for volume := range fsm.Volumes.By(view, "id_of", d.VolumeID) {
			storage, spec, err := poolToRead(a, view, volume.Pool)
			if err != nil {
				continue
			}
			found, _ := findOrList(ctx, storage, spec, volume.ID)
			if at := slices.IndexFunc(found, func(s plugins.Stored) bool { return s.ID == volume.ID }); at >= 0 {
				measured[volume.ID] = min(found[at].UsedBytes, found[at].SizeBytes)
			}
		}
	}
	return measured
}

func (a *Agent) snapshotReport(o *operation, row *api.Snapshot) fsm.SnapshotReport {
	return fsm.SnapshotReport{Snapshot: api.Key(row.Tenant, row.Name), Task: o.task.Name, Node: o.task.Node, Epoch: o.task.Epoch, Attempt: o.task.Attempt, Gen: o.row.Gen}
}

func (a *Agent) proposeSnapshot(ctx context.Context, e fsm.Entry) error {
	var err error
	a.apart(func() { _, err = a.propose(ctx, e) })
	return err
}

// snapshot lets the hypervisor take it. Writing memory takes long, and needs no
// worker.
func (a *Agent) snapshot(ctx context.Context, o *operation, spec plugins.SnapshotSpec, report *fsm.SnapshotReport) (err error) {
	if hasPoolSnapshots(spec) {
		defer func() { err = errors.Join(err, a.releaseGuarded(ctx, o.sight)) }()
		if err := a.holdGuarded(ctx, o.sight); err != nil {
			return err
		}
	}
	limit := actTimeout
	if spec.Memory {
		limit = progress.StallLimit - 2*actTimeout // with its cleanup, it ends before the task's own watch, which would retry
		o.guest.clockAttempts = clockAttemptsMax   // the guest is paused while its memory is written
	}
	a.apart(func() {
		err = untilStalled(ctx, limit, "taking the snapshot", func(ctx context.Context) error {
			taken, err := a.config.Snapshots.Snapshot(ctx, spec)
			report.SizeBytes, report.Machine = taken.MemoryBytes, taken.Machine
			return err
		})
	})
	if errors.Is(err, progress.ErrStalled) { // another attempt would pause the guest again
		stall := api.AsError(err)
		return api.Errorf(api.CodeConflict, "%s", stall.Message).Do("%s", stall.Next)
	}
	return err
}

// hasPoolSnapshots reports whether a pool takes the snapshot of one of the disks, instead of QEMU.
func hasPoolSnapshots(spec plugins.SnapshotSpec) bool {
	return slices.ContainsFunc(spec.Disks, func(d plugins.DiskSpec) bool { return !d.Source.Image() })
}

// quiesced takes the snapshot while the guest's file systems are frozen. A
// lenient one is taken all the same where they cannot be.
func (a *Agent) quiesced(ctx context.Context, o *operation, spec plugins.SnapshotSpec, report *fsm.SnapshotReport, lenient bool) error {
	if a.config.Guests == nil {
		return api.Errorf(api.CodeConflict, "this node does not support guest agents")
	}
	frozen, err := a.freeze(ctx, spec.DomainID)
	if err != nil && !lenient {
		return fmt.Errorf("freeze guest file systems: %w", err)
	}
	if err != nil {
		report.Quiesced, report.Reason = false, printable("not quiesced: "+err.Error())
		return a.snapshot(ctx, o, spec, report)
	}
	err = a.snapshot(ctx, o, spec, report)
	// Whatever became of the snapshot, the guest goes on.
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), freezeLimit)
	defer cancel()
	thawed, failed := a.thaw(within, spec.DomainID)
	switch {
	case err != nil:
		return err
	case failed == nil && thawed >= frozen: // a guest may have none
		return nil
	case lenient:
		report.Quiesced, report.Reason = false, "not quiesced: the guest thawed before the snapshot was taken"
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "the guest thawed before the snapshot was taken").Do("retry when the node is less busy")
}

// freeze writes down that the guest may be frozen, and freezes it. What a former
// life of this process left frozen is thawed before: that freeze held for nothing.
func (a *Agent) freeze(ctx context.Context, id string) (int, error) {
	if one, _ := a.records.find(id); one.Freezing {
		if _, err := a.thaw(ctx, id); err != nil {
			return 0, err
		}
	}
	one, _ := a.records.find(id)
	one.Freezing = true
	if err := a.records.put(id, one); err != nil {
		return 0, err
	}
	frozen, err := a.config.Guests.FreezeGuest(ctx, id, freezeLimit)
	if err != nil && ctx.Err() == nil {
		one.Freezing = false // somebody else may have frozen it
		err = errors.Join(err, a.records.put(id, one))
	}
	return frozen, err
}

// thaw ends what freeze did.
func (a *Agent) thaw(ctx context.Context, id string) (int, error) {
	thawed, err := a.config.Guests.ThawGuest(ctx, id)
	if err != nil {
		return thawed, err
	}
	one, _ := a.records.find(id)
	one.Freezing = false
	return thawed, a.records.put(id, one)
}

// dropState removes what is left of a snapshot that was not taken, unless it
// will be tried again.
func (a *Agent) dropState(ctx context.Context, o *operation, row *api.Snapshot, spec plugins.SnapshotSpec, why error) error {
	if ctx.Err() == nil && mayPass(why) {
		return why
	}
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout)
	defer cancel()
	if err := a.config.Snapshots.DeleteSnapshot(within, spec); err != nil {
		a.log.Warn("cannot clean up incomplete snapshot", "snapshot", row.Name, "error", err)
		return why // its row stays, to be deleted
	}
	if err := a.proposeSnapshot(within, fsm.ForgetSnapshot.Entry(a.snapshotReport(o, row))); err != nil {
		a.log.Debug("cannot remove snapshot record", "snapshot", row.Name, "error", err)
	}
	return why
}

// deleteSnapshot carries out api.TaskSnapshotDelete.
func (a *Agent) deleteSnapshot(ctx context.Context, o *operation) error {
	var args api.SnapshotDeleteArgs
	if err := o.args(&args); err != nil {
		return err
	}
	row := o.snapshotRow(args.Name)
	if row == nil || row.Task != o.task.Name {
		return nil // it was forgotten, and the answer lost
	}
	spec, err := a.snapshotSpec(ctx, o, row, true)
	if err != nil {
		return err
	}
	o.step(ctx, 10, "deleting the snapshot")
	if !o.executing() {
		if err := a.settleRevert(ctx, o.sight); err != nil {
			return err
		}
	}
	phase := progress.Begin(ctx, "deleting the snapshot", 0)
	defer phase.End()
	a.apart(func() { err = a.config.Snapshots.DeleteSnapshot(ctx, spec) })
	if err != nil {
		return err
	}
	return a.proposeSnapshot(ctx, fsm.ForgetSnapshot.Entry(a.snapshotReport(o, row)))
}

// revertSnapshot carries out api.TaskSnapshotRevert, step by step: the guest is
// stopped, the disks are put back, the definition is; then the guest goes on
// from its memory, or is started as any other. Each step is safe to repeat, and
// until the task has ended nothing else starts the guest.
func (a *Agent) revertSnapshot(ctx context.Context, o *operation) error {
	var args api.SnapshotRevertArgs
	if err := o.args(&args); err != nil {
		return err
	}
	row := o.snapshotRow(args.Name)
	if row == nil {
		return api.Errorf(api.CodeNotFound, "snapshot %s was deleted in the meantime", args.Name)
	}
	spec, err := a.snapshotSpec(ctx, o, row, false)
	if err != nil {
		return err
	}
	if row.RestoredTask != o.task.Name {
		return a.putBack(ctx, o, row, spec, args.Safety)
	}
	if !o.executing() { // the definition was restored late, and the disks may have been put back by half once more
		if err := a.abortRevert(ctx, o); err != nil {
			return err
		}
	}
	if row.Memory {
		if err := a.continueGuest(ctx, o, spec); err != nil {
			return err
		}
	}
	if err := regrowDisks(ctx, a, o.sight); err != nil {
		return err
	}
	if o.guest.forced && o.guest.askedBy == o.task.Name {
		done := *o.task
		done.Result, err = api.EncodeResult(map[string]string{"guest": o.guest.ending})
		o.task = &done
	}
	return err
}

// putBack takes the next step of a revert up to the VM's definition. What the
// cluster would refuse, such as more than any node holds by now, stops no guest
// and changes no disk.
func (a *Agent) putBack(ctx context.Context, o *operation, row *api.Snapshot, spec plugins.SnapshotSpec, safety string) error {
	restore := fsm.RestoreSnapshot.Entry(a.snapshotReport(o, row))
	_, reverted, refusal := a.config.Cluster.State().Plan([]fsm.Entry{restore})
	if refusal != nil {
		return refusal
	}
	if o.executing() {
		if err := checkSavedState(ctx, o, row, spec); err != nil {
			return err
		}
		if err := checkStartAfterRevert(ctx, o, reverted); err != nil {
			return err
		}
		return a.stopForRevert(ctx, o)
	}
	if err := a.noteRequestedEnd(o.id); err != nil { // the agent that stopped the guest may have died
		return err
	}
	if safety != "" {
		switch before := o.snapshotRow(safety); {
		case before == nil:
			return api.Errorf(api.CodeConflict, "safety snapshot %s was deleted", safety)
		case before.State == api.SnapshotCreating:
			if err := a.keepState(ctx, o, before); err != nil {
				return fmt.Errorf("take safety snapshot (--safety=false rolls back without one): %w", err)
			}
			return errAgain
		}
	}
	o.step(ctx, fsm.RollbackPercent, phaseRollback)
	// Not broken off: disks at different times are no use to anybody. Some stores
	// copy everything that differs.
	within := context.WithoutCancel(ctx)
	var err error
	a.apart(func() { err = rollBack(within, a.config.Snapshots.RevertSnapshot, spec) })
	if api.CodeOf(err) == api.CodeNotFound {
		_, _ = findSnapshot(ctx, a, row, spec.Disks) // the error of the rollback says more
	}
	if err != nil {
		return err
	}
	o.step(ctx, 70, "restoring the configuration")
	if err := a.proposeSnapshot(within, restore); err != nil {
		return err
	}
	return errAgain
}

// continueGuest starts the guest where it was.
func (a *Agent) continueGuest(ctx context.Context, o *operation, spec plugins.SnapshotSpec) error {
	one, _ := a.records.find(o.id)
	tried := one.Loads == o.task.Name
	if o.executing() && tried && one.Loaded {
		return nil
	}
	if o.executing() && o.row.Guard != "" { // its guard may have let it go on before it had its memory
		if _, err := a.stop(ctx, o.id, 0); err != nil {
			return err
		}
		return a.settle(ctx, o.id)
	}
	if o.executing() && o.domain.State == api.InstanceRunning && o.domain.Gen == o.row.Gen && o.domain.SpecRevision == o.vm.Modified {
		return nil
	}
	if !o.vm.On() {
		return nil // stopped by force meanwhile
	}
	o.step(ctx, 80, "restoring the VM's memory")
	phase := progress.Begin(ctx, "restoring the VM's memory", 0)
	defer phase.End()
	var err error
	if !o.executing() && (tried || o.task.Attempt > 1) {
		// It may have gone on once, and written what its memory knows nothing of.
		if a.apart(func() { err = a.config.Snapshots.RevertSnapshot(ctx, spec) }); err != nil {
			return err
		}
	}
	o.loads = o.task.Name
	o.guest.clockAttempts = clockAttemptsMax
	err = a.tryStart(ctx, o.sight, func(_ context.Context, domain plugins.DomainSpec) (err error) {
		if a.apart(func() { err = a.config.Snapshots.StartSnapshot(ctx, domain, spec) }); err != nil {
			return memoryNotLoaded(err)
		}
		now, _ := a.records.find(o.id)
		now.Loaded = true // before its guard lets it go on
		return a.records.put(o.id, now)
	})
	if err != nil {
		return err
	}
	return a.fresh(ctx, o.id)
}

// memoryNotLoaded ends the task, because further attempts would keep the VM down.
func memoryNotLoaded(err error) error {
	if isWaiting(err) {
		return err
	}
	return api.Errorf(api.CodeConflict, "the disks were rolled back, but the VM boots without its saved memory: %s", printable(err.Error()))
}

// settleRevert refuses a start while the VM is being reverted, and makes whole
// what a revert left that was given up.
func (a *Agent) settleRevert(ctx context.Context, s *sight) error {
	if t := fsm.Reverting(s.view, api.Key(s.vm.Tenant, s.vm.Name)); t != nil && !t.StartedAt.IsZero() {
		return &waitingError{"is being rolled back to a snapshot by task " + t.Name}
	}
	if a.config.Snapshots == nil {
		return nil
	}
	for t := range fsm.Tasks.By(s.view, "object", api.KindVM+"/"+api.Key(s.vm.Tenant, s.vm.Name)) {
		if t.Verb != api.TaskSnapshotRevert || t.State == api.TaskDone || t.StartedAt.IsZero() {
			continue
		}
		if err := a.abortRevert(ctx, &operation{a: a, view: s.view, task: t, sight: s}); err != nil {
			return err
		}
		if err := regrowDisks(ctx, a, s); err != nil {
			return err
		}
	}
	return nil
}

// abortRevert makes the disks whole that a task left which was given up.
func (a *Agent) abortRevert(ctx context.Context, o *operation) error {
	var args api.SnapshotRevertArgs
	if err := o.args(&args); err != nil {
		return nil //nolint:nilerr // it was never begun
	}
	row := o.snapshotRow(args.Name)
	if row == nil {
		return nil
	}
	spec, err := a.snapshotSpec(ctx, o, row, true)
	if err != nil {
		return err
	}
	return rollBack(context.WithoutCancel(ctx), a.config.Snapshots.AbortRevert, spec)
}

// rollBack runs a step of a rollback until it stalls. The next call resumes it.
func rollBack(ctx context.Context, step func(context.Context, plugins.SnapshotSpec) error, spec plugins.SnapshotSpec) error {
	return untilStalled(ctx, progress.StallLimit, phaseRollback, func(ctx context.Context) error { return step(ctx, spec) })
}

// pruneVolumes removes the snapshots of a deleted VM from volumes that outlive
// it. What does not succeed costs space and nothing else.
func (a *Agent) pruneVolumes(ctx context.Context, s *sight) {
	if a.config.Snapshots == nil {
		return
	}
	one, _ := a.records.find(s.id)
	for _, id := range one.Volumes {
		disk, err := a.snapshotDisk(ctx, s.view, s.id, api.SnapshotDisk{Name: id, VolumeID: id})
		if err != nil || disk.Source.File() && disk.Source.Format != api.FormatQCOW2 {
			continue
		}
		if checkReleased(ctx, a, s.id, id) != nil {
			continue
		}
		within, cancel := context.WithTimeout(ctx, actTimeout)
		err = a.config.Snapshots.PruneSnapshots(within, []plugins.DiskSpec{disk}, keptIn(s.view, id))
		cancel()
		if err != nil {
			a.log.Warn("cannot remove snapshots of a deleted VM from a volume", "volume", id, "error", err)
		}
	}
}

// keptIn is the IDs of the snapshots that hold the volume.
func keptIn(view *fsm.View, volumeID string) []string {
	var out []string
	all := slices.Collect(fsm.Snapshots.All(view))
	add := func(snapshots []api.Snapshot) {
		for i := range snapshots {
			all = append(all, &snapshots[i])
		}
	}
	for standby := range fsm.Standbys.All(view) {
		add(standby.Snapshots)
	}
	for standby := range fsm.LocalStandbys.All(view) {
		add(standby.Snapshots)
	}
	for former := range fsm.FormerCopies.All(view) {
		add(former.Snapshots)
	}
	for _, s := range all {
		for _, d := range s.Disks {
			if d.VolumeID == volumeID {
				out = append(out, s.ID)
			}
		}
	}
	return out
}
