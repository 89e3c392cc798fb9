package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// A plan always changes its owner as a whole. A VM that does not start waits as a standby of the new owner, so no other
// region may run it. The former owner keeps its own copy, and starts that if the plan returns first.

// waitingReasonMax keeps the reasons of all VMs of a plan within one log entry.
const waitingReasonMax = 300

// NotChosen is why a VM waits that a user has left out of a failover.
const NotChosen = "it was not chosen"

// NewWaitingVM describes the VM of a backup as waiting.
func NewWaitingVM(b *api.Backup, reason string) api.WaitingVM {
	return api.WaitingVM{ID: b.VMID, Name: b.VM, Backup: keyOf(&b.Meta), Reason: api.CleanText(reason, waitingReasonMax)}
}

func backupOfVM(backups []*api.Backup, vmID string) *api.Backup {
	if i := slices.IndexFunc(backups, func(b *api.Backup) bool { return b.VMID == vmID }); i >= 0 {
		return backups[i]
	}
	return nil
}

// newestPointBackup is the backup of the same VM in the newest point, or else b.
func newestPointBackup(r Reader, rep *api.Replication, b *api.Backup) *api.Backup {
	return cmp.Or(backupOfVM(PointBackups(r, rep, rep.Point(0).Number), b.VMID), b)
}

func waitingBackups(r Reader, rep *api.Replication, match func(api.WaitingVM) bool) (backups []*api.Backup) {
	for _, w := range rep.Waiting {
		if b := Backups.Get(r, w.Backup); b != nil && match(w) {
			backups = append(backups, b)
		}
	}
	return backups
}

func stopWaiting(rep *api.Replication, vmID string) {
	rep.Waiting = slices.DeleteFunc(rep.Waiting, func(w api.WaitingVM) bool { return w.ID == vmID })
	if len(rep.Waiting) == 0 {
		rep.Waiting = nil
	}
}

// FailoverBackups lists the backups of the VMs that a failover can choose from: those of its point, and those that this region
// was left with. For a retry they are those of its waiting VMs.
func FailoverBackups(r Reader, rep *api.Replication, run *api.Failover) []*api.Backup {
	if run.Retry {
		return waitingBackups(r, rep, func(w api.WaitingVM) bool { return run.Chooses(w.Name) })
	}
	if rep.Point(run.Point) == nil {
		return nil
	}
	backups := PointBackups(r, rep, rep.Point(run.Point).Number)
	return append(backups, waitingBackups(r, rep, func(w api.WaitingVM) bool {
		return w.LeftBehind && run.Mode != api.FailoverTest && backupOfVM(backups, w.ID) == nil
	})...)
}

// NewerVMs lists the VMs that have joined a plan since a point.
func NewerVMs(r Reader, rep *api.Replication, point uint64) (newer []api.WaitingVM) {
	if rep.Point(point) == nil {
		return nil
	}
	older := PointBackups(r, rep, rep.Point(point).Number)
	for _, b := range PointBackups(r, rep, rep.Point(0).Number) {
		if backupOfVM(older, b.VMID) == nil {
			newer = append(newer, NewWaitingVM(b, fmt.Sprintf("it is not in recovery point %d", point)))
		}
	}
	return newer
}

// Fallback is the older backup in an intact standby, which a failover may start if it cannot read b; nil: there is none.
func Fallback(r Reader, rep *api.Replication, run *api.Failover, b *api.Backup) *api.Backup {
	s := Standbys.Get(r, b.VMID)
	if !StandbyIntact(r, s) || run.Mode == api.FailoverGraceful {
		return nil
	}
	held := Backups.Get(r, s.Backup)
	tooOld := run.Mode == api.FailoverAutomatic && run.BeganAt.Sub(held.Time) > RecoveryPlans.Get(r, keyOf(&rep.Meta)).LossLimit()
	if held.Created >= b.Created || tooOld {
		return nil
	}
	return held
}

// ArrivalObstacle says what the VM of a backup waits for before it can be created; empty: nothing.
func ArrivalObstacle(r Reader, b *api.Backup) string {
	s := Standbys.Get(r, b.VMID)
	if !StandbyIntact(r, s) || s.Backup != keyOf(&b.Meta) || !StandbyIdle(r, s) {
		return "writing the volumes of vm " + b.VM
	}
	if b.HostState && !nodeIsLive(r, cmp.Or(StandbyDeputy(r, s), StandbyNode(r, s))) {
		return "looking for a node for vm " + b.VM
	}
	if Instances.Get(r, b.VMID) != nil {
		return "removing the former guest of vm " + b.VM
	}
	return ""
}

// Triage is the leader's verdict on the VMs that cannot start from the point of a failover.
type Triage struct {
	Waiting  []api.WaitingVM `json:"waiting,omitzero"`
	Fallback []string        `json:"fallback,omitzero"` // IDs of VMs that start from the older backup in their standby
}

// arrivals applies the user's choice and the leader's triage, and returns the backups that are to start.
func (a *advance) arrivals() (backups []*api.Backup, err *api.Error) {
	if a.rep.Clones != nil {
		return nil, api.Errorf(api.CodeUnavailable, "is still removing the clones of a test")
	}
	for _, b := range FailoverBackups(a.tx, a.rep, &a.run) {
		if !a.run.Chooses(b.VM) {
			a.leaveWaiting(NewWaitingVM(newestPointBackup(a.tx, a.rep, b), NotChosen))
			continue
		}
		if a.exceedsMaxLoss(b) {
			if err := a.skip(b, "its last backup would lose more than max_loss", false); err != nil {
				return nil, err
			}
			continue
		}
		if i := slices.IndexFunc(a.triage.Waiting, func(w api.WaitingVM) bool { return w.ID == b.VMID }); i >= 0 {
			if err := a.skip(b, a.triage.Waiting[i].Reason, a.triage.Waiting[i].Pending); err != nil {
				return nil, err
			}
			continue
		}
		if held := Fallback(a.tx, a.rep, &a.run, b); held != nil && slices.Contains(a.triage.Fallback, b.VMID) {
			a.note("vm %s starts from the older recovery point %d, because point %d cannot be read", b.VM, held.Point, b.Point)
			a.run.Lost = max(a.run.Lost, a.run.BeganAt.Sub(held.Time))
			b = held
		}
		if why := ArrivalObstacle(a.tx, b); why != "" && a.run.Mode != api.FailoverTest {
			return nil, api.Errorf(api.CodeUnavailable, "is still %s", why)
		}
		backups = append(backups, b)
	}
	age, notes := StaleData(a.rep, &a.run, backups, a.run.BeganAt)
	a.run.Lost = max(a.run.Lost, age)
	for _, text := range notes {
		a.note("%s", text)
	}
	return backups, nil
}

// skip leaves a chosen VM waiting. A graceful failover is refused instead, because the former owner can still run the VM.
func (a *advance) skip(b *api.Backup, reason string, pending bool) *api.Error {
	if a.run.Mode == api.FailoverGraceful && a.rep.WaitingFor(b.VMID) == nil {
		return api.Errorf(api.CodeConflict, "vm %s cannot start: %s", b.VM, api.CleanText(reason, waitingReasonMax))
	}
	w := NewWaitingVM(b, reason)
	w.Pending = pending
	a.leaveWaiting(w)
	a.run.Error = cmp.Or(a.run.Error, api.CleanText("vm "+w.Name+" has not started: "+w.Reason, api.TextLengthMax))
	return nil
}

func (a *advance) leaveWaiting(w api.WaitingVM) {
	if len(a.run.Waiting) < api.WaitingVMsMax {
		a.run.Waiting = append(slices.Clip(a.run.Waiting), w)
	}
	if a.run.Mode == api.FailoverTest {
		return
	}
	if have := a.rep.WaitingFor(w.ID); have != nil {
		w.Uncertain = have.Uncertain
		if w.Pending {
			w.Usual = have.Usual
		} else if usual := Backups.Get(a.tx, have.Usual); a.run.Retry && usual != nil && usual.Good() {
			w.Backup = have.Usual
		}
		*have = w
		return
	}
	a.rep.Waiting = append(a.rep.Waiting, w)
}

// beginTenure decides about the VMs that waited here while another region had the plan. Only a graceful handover from the
// region that got the plan from this one proves that such a VM has not started elsewhere.
func (a *advance) beginTenure() {
	last := a.rep.Tenure
	proven := a.run.Mode == api.FailoverGraceful && last != nil && last.From == ClusterID(a.tx)
	for i := range a.rep.Waiting {
		w := &a.rep.Waiting[i]
		w.Pending = false
		w.Uncertain = !w.LeftBehind || !proven || slices.Contains(last.GivenUp, w.ID)
	}
	a.rep.Tenure = &api.Tenure{From: a.run.FromID, Mode: a.run.Mode}
	for _, w := range NewerVMs(a.tx, a.rep, a.run.Point) {
		a.leaveWaiting(w)
	}
}

// arriveEach creates the VMs that can be created, and leaves the others waiting.
func (a *advance) arriveEach() *api.Error {
	rep := a.rep
	if !a.run.Retry {
		a.beginTenure()
		a.releaseUnsaved()
	}
	backups, err := a.arrivals()
	if err != nil {
		return err
	}
	for _, s := range SpareStandbys(a.tx, rep) {
		trashStandby(a.tx, s)
	}
	for _, b := range backups {
		if refused := a.arriveOne(b); refused != nil {
			if err := a.skip(b, refused.Error(), false); err != nil {
				return err
			}
		}
	}
	if len(rep.VMs) == 0 && !a.run.Retry {
		return api.Errorf(api.CodeConflict, "no VM can start: %s", cmp.Or(a.run.Error, "the recovery point has none of the chosen VMs"))
	}
	rep.Ownership.Arrived = rep.Ownership.Term
	rep.Wanted = a.tx.Index
	if len(rep.Waiting) == 0 {
		rep.Points = nil
		rep.Unsent = nil
	}
	return nil
}

func (a *advance) arriveOne(b *api.Backup) *api.Error {
	rep := a.rep
	waited := *cmp.Or(rep.WaitingFor(b.VMID), &api.WaitingVM{})
	vm, notes, err := createFromStandby(a.tx, rep, b)
	if err != nil {
		return err
	}
	for _, text := range notes {
		a.note("%s", text)
	}
	if a.run.Retry {
		a.note("vm %s starts from recovery point %d of %s", vm.Name, b.Point, b.Time.UTC().Format(time.RFC3339))
		if a.run.PointAt.IsZero() || b.Time.Before(a.run.PointAt) {
			a.run.PointAt = b.Time
		}
	}
	if !a.lossless(b, &waited) {
		renewGeneration(a.tx, vm)
	}
	stopWaiting(rep, vm.ID)
	rep.Tenure.Arrived = including(rep.Tenure.Arrived, vm.ID)
	if vm.Name != b.VM || waited.Uncertain && b.Point != a.run.Point && !a.run.Retry {
		a.note("vm %s is back with the disks that it had here; it stays off, because a copy may run elsewhere", vm.Name)
		return nil
	}
	rep.VMs = including(rep.VMs, vm.ID)
	if b.PowerOn {
		rep.Stopped = including(rep.Stopped, vm.ID)
	}
	plan := *RecoveryPlans.Get(a.tx, keyOf(&rep.Meta))
	if waited.ID != "" && len(plan.VMs) > 0 && len(plan.VMs) < api.PlanVMsMax { // the other region may never have heard of it
		plan.VMs = including(plan.VMs, vm.Name)
		putIfChanged(a.tx, RecoveryPlans, plan)
	}
	return nil
}

// lossless reports whether a backup is known to have all writes of its guest.
func (a *advance) lossless(b *api.Backup, waited *api.WaitingVM) bool {
	if a.run.Mode != api.FailoverGraceful || !b.Stopped {
		return false
	}
	if a.run.Retry {
		return a.run.Point == 0 && waited.Usual == "" && !waited.LeftBehind
	}
	return b.Point == a.run.Point || !waited.Uncertain
}

// FailoverRetry is the body of failover.retry.
type FailoverRetry struct {
	PlanKey
	api.RetryFailoverArgs
}

// RetryFailover starts a failover of waiting VMs in the region that owns their plan.
var RetryFailover = transition("failover.retry", Failovers, func(tx *Tx, in FailoverRetry) (*api.Failover, *api.Error) {
	rep, err := editPlan(tx, in.Plan)
	if err != nil {
		return nil, err
	}
	tx.failingOver = true
	names, err := chooseRetried(tx, rep, in.RetryFailoverArgs)
	if err != nil {
		return nil, err.OnMissing(api.KindRecoveryPlan, in.Plan)
	}
	run := api.Failover{Meta: newFailoverMeta(tx, rep), Plan: rep.Name, Mode: rep.Tenure.Mode, From: RegionName(tx, rep.Tenure.From),
		FromID: rep.Tenure.From, To: rep.OwnerRegion, ToID: ClusterID(tx), Term: rep.Ownership.Term, By: tx.By, Reason: in.Reason,
		State: api.TaskRunning, BeganAt: tx.Time, Point: in.Point, VMs: names, Retry: true, Seq: 1}
	for _, b := range FailoverBackups(tx, rep, &run) {
		if run.Mode != api.FailoverGraceful || in.Point != 0 {
			run.Lost = max(run.Lost, rep.SinceAt.Sub(b.Time))
		}
	}
	enter(tx, &run, api.PhaseStart, "prepare the volumes")
	if err := run.Validate(); err != nil {
		return nil, api.AsError(err)
	}
	if current := FailoverOf(tx, rep); current.Running() {
		supersede(tx, current, run.Name)
	}
	retryStandbys(tx, rep)
	rep.Failover = run.Name
	Replications.put(tx, *rep)
	return putFailover(tx, run), nil
}).forUsers().from(VersionPartialFailover)

// chooseRetried returns the names of the VMs of a retry, and points them at the backups that it asks for.
func chooseRetried(tx *Tx, rep *api.Replication, in api.RetryFailoverArgs) (names []string, err *api.Error) {
	switch current := FailoverOf(tx, rep); {
	case rep.Role != api.RoleOwner:
		return nil, notOwner(rep)
	case current.Running() && current.Mode != api.FailoverTest:
		return nil, busyPlan(rep)
	case len(rep.Awaited) > 0:
		return nil, api.Errorf(api.CodeConflict, "is unconfirmed until region %s has answered", RegionName(tx, rep.Awaited[0])).
			Do("if you are sure that no other region runs its VMs: debvisor failover keep %s", rep.Name)
	case len(rep.Waiting) == 0 || rep.Tenure == nil || !rep.Active():
		return nil, api.Errorf(api.CodeConflict, "has no VMs that wait for a failover")
	}
	for i := range rep.Waiting {
		w := &rep.Waiting[i]
		if len(in.VMs) > 0 && !slices.Contains(in.VMs, w.Name) {
			continue
		}
		if w.Uncertain && !in.Force {
			return nil, api.Errorf(api.CodeConflict, "another region may have started vm %s while it owned the plan", w.Name).
				Do("make sure that the VM is off there and add --force, or choose other VMs with --vms").
				Naming(api.KindVM, api.Key(rep.Tenant, w.Name)).Unless("force", "make sure that the VM is off there, or choose other VMs")
		}
		if in.Point != 0 {
			b := backupOfVM(PointBackups(tx, rep, in.Point), w.ID)
			if b == nil || b.State != api.BackupReady {
				return nil, api.Invalid("point", "%d has no backup of vm %s", in.Point, w.Name).
					Do("see: debvisor replication status %s", rep.Name)
			}
			w.Usual = cmp.Or(w.Usual, w.Backup)
			w.Backup = keyOf(&b.Meta)
		}
		w.Uncertain = false
		w.Pending = false
		names = including(names, w.Name)
	}
	for _, name := range in.VMs {
		if !slices.Contains(names, name) {
			return nil, api.Invalid("vms", "%q does not wait for a failover", api.CleanText(name, api.NameLengthMax)).
				Do("see: debvisor replication status %s", rep.Name)
		}
	}
	return names, nil
}

// noteLeftBehind compares a new point with the VMs that this region keeps. One that the owner has never created stays.
func noteLeftBehind(tx *Tx, rep *api.Replication) {
	arrived := slices.Clone(cmp.Or(rep.Tenure, &api.Tenure{}).Arrived)
	for _, p := range rep.Points[:min(2, len(rep.Points))] { // a VM of the point before may not have been staged yet
		for _, b := range PointBackups(tx, rep, p.Number) {
			if !ownBackup(Standbys.Get(tx, b.VMID), b) {
				arrived = append(arrived, b.VMID)
			}
		}
	}
	for s := range Standbys.By(tx, "plan", keyOf(&rep.Meta)) {
		if held := Backups.Get(tx, s.Backup); ownBackup(s, held) && rep.WaitingFor(s.Name) == nil {
			leaveBehind(rep, held)
		}
	}
	for _, id := range arrived {
		stopWaiting(rep, id)
	}
}

func leaveBehind(rep *api.Replication, b *api.Backup) {
	w := NewWaitingVM(b, "it has not started in region "+rep.OwnerRegion)
	w.LeftBehind = true
	rep.Waiting = append(rep.Waiting, w)
}

// giveUpWaiting moves the standbys of waiting VMs to the trash when an edit removes them from their plan.
func giveUpWaiting(tx *Tx, rep *api.Replication, before, after *api.RecoveryPlan) {
	for _, b := range waitingBackups(tx, rep, func(api.WaitingVM) bool { return true }) {
		vm := &BackupDefinitions.Get(tx, b.Definition).VM
		if !before.Covers(vm) || after.Covers(vm) {
			continue
		}
		if s := Standbys.Get(tx, vm.ID); s != nil {
			trashStandby(tx, s)
		}
		stopWaiting(rep, vm.ID)
		if rep.Tenure != nil {
			rep.Tenure.GivenUp = including(rep.Tenure.GivenUp, vm.ID)
		}
		if len(rep.Waiting) == 0 {
			rep.Points = nil
			rep.Unsent = nil
		}
	}
}

// returnLeftBehind turns the standbys of VMs that never left this region into stopped VMs, before their plan is deleted.
func returnLeftBehind(tx *Tx, rep *api.Replication) *api.Error {
	for _, b := range waitingBackups(tx, rep, func(w api.WaitingVM) bool { return w.LeftBehind }) {
		if ArrivalObstacle(tx, b) != "" {
			continue // its backup stays
		}
		vm, _, err := createFromStandby(tx, rep, b)
		if err != nil {
			return err
		}
		renewGeneration(tx, vm) // the other region may have started it
	}
	return nil
}

// checkWaitingName refuses a new VM in the place of a waiting one, which may have no standby that reserves its name.
func checkWaitingName(r Reader, vm *api.VM) *api.Error {
	for rep := range Replications.Prefix(r, vm.Tenant+"/") {
		if rep.Active() && slices.ContainsFunc(rep.Waiting, func(w api.WaitingVM) bool { return w.Name == vm.Name || w.ID == vm.ID }) {
			return waitsForRetry(rep, vm.Name)
		}
	}
	return nil
}

func waitsForRetry(rep *api.Replication, vm string) *api.Error {
	return api.Errorf(api.CodeConflict, "is reserved for vm %s, which waits for a failover", vm).
		Do("start it with: debvisor failover retry %s; or remove it from that plan", rep.Name).Naming(api.KindVM, api.Key(rep.Tenant, vm))
}

// EndTest lets a test that keeps its clones remove them. It works in both regions.
var EndTest = transition("failover.end_test", Failovers, func(tx *Tx, in PlanKey) (*api.Failover, *api.Error) {
	rep, err := editPlan(tx, in.Plan)
	if err != nil {
		return nil, err
	}
	row := FailoverOf(tx, rep)
	if !row.Running() || row.Mode != api.FailoverTest {
		return nil, api.Errorf(api.CodeConflict, "has no running test").On(api.KindRecoveryPlan, in.Plan)
	}
	return releaseTest(tx, row), nil
}).forUsers().from(VersionPartialFailover)

func releaseTest(tx *Tx, row *api.Failover) *api.Failover {
	run := *row
	run.Keep = false
	return putFailover(tx, run)
}
