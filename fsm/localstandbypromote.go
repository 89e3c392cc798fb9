package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// continuesMax is how many former volumes a promoted one remembers.
const continuesMax = 8

// PromotionObstacle says why a VM cannot be asked to move to its standby; nil: it can.
func PromotionObstacle(r Reader, vm *api.VM, args api.StandbyPromoteArgs, now time.Time) *api.Error {
	s := LocalStandbys.Get(r, vm.ID)
	if s == nil {
		return noStandby(r, vm)
	}
	if err := planStartRefusal(r, vm); err != nil {
		return err
	}
	if err := StandbyUnfit(r, vm); err != nil {
		return err.On(api.KindVM, keyOf(&vm.Meta))
	}
	if i := Instances.Get(r, vm.ID); i != nil && i.Owner != "" && !nodeIsLive(r, i.Owner) {
		return vmConflict(vm, "may still be running on node %s, which is unreachable", i.Owner).
			Do("make sure that the node is powered off, and then run: %s", cmdline.New("node confirm-off %s", i.Owner))
	}
	if s.Node != "" && !s.Unconfirmed && !nodeIsLive(r, s.Node) {
		return vmConflict(vm, "its standby's node %s is unreachable", s.Node).Do("see: debvisor standby list")
	}
	if s.Damaged != "" && !args.AcceptLoss {
		return damagedStandby(vm, s)
	}
	if LastRoundPossible(r, vm) || StandbyBeingWritten(s) {
		return nil
	}
	return lossObstacle(r, vm, s, args.AcceptLoss, now)
}

// LastRoundPossible reports whether a promotion should first replicate the VM's own disks.
func LastRoundPossible(r Reader, vm *api.VM) bool {
	if s := LocalStandbys.Get(r, vm.ID); s != nil && StandbyPrecedesRestore(r, vm, s) {
		return false
	}
	return UnreachableDisk(r, vm) == "" && unconfirmedCopy(r, vm) == nil
}

func damagedStandby(vm *api.VM, s *api.LocalStandby) *api.Error {
	return vmConflict(vm, "its standby is damaged: %s", s.Damaged).
		Do("wait for its repair; to start from it anyway, run: debvisor standby promote %s --accept-loss", vm.Name)
}

// StandbyBeingWritten reports whether a promotion has to wait for the next point.
func StandbyBeingWritten(s *api.LocalStandby) bool { return standbystate.Of(s).Advancing() }

// StandbyCurrent reports whether a standby has all writes of its stopped VM.
func StandbyCurrent(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	return standbystate.Of(s).Complete() && s.Held.Final && len(UncopiedDisks(r, vm, s)) == 0
}

// lossObstacle says why a VM may not start from the point that its standby holds; nil: it may.
func lossObstacle(r Reader, vm *api.VM, s *api.LocalStandby, accepted bool, now time.Time) *api.Error {
	const otherwise = "wait for the VM's own disks, or restore it from a backup"
	accept := fmt.Sprintf("to accept that, run: debvisor standby promote %s --accept-loss", vm.Name)
	if why := standbyNodeProblem(r, vm, s); why != "" {
		return vmConflict(vm, "%s", why).Do(otherwise)
	}
	if s.Damaged != "" && !accepted {
		return damagedStandby(vm, s)
	}
	if s.Unconfirmed && accepted {
		return nil
	}
	if s.Unconfirmed {
		return unconfirmedCopy(r, vm)
	}
	uncopied := UncopiedDisks(r, vm, s)
	switch {
	case standbystate.Of(s).Partial():
		return vmConflict(vm, "its standby holds a partial round: %s", cmp.Or(s.Error, "its store was deleted")).Do(otherwise)
	case len(uncopied) == len(vm.Disks):
		return vmConflict(vm, "its standby has no complete copy yet").Do(otherwise)
	case accepted:
		return nil
	case StandbyPrecedesRestore(r, vm, s):
		return vmConflict(vm, "its standby holds the disks from before a restore, which a promotion would undo").Do("%s", accept)
	case StandbyDiscarded(r, vm, s):
		return vmConflict(vm, "its standby holds data that a rollback has discarded").Do("for an earlier copy, %s", recoverAdvice(vm))
	case len(uncopied) > 0:
		return vmConflict(vm, "disk %s is not replicated yet, and would be blank", uncopied[0]).Do("%s", accept)
	}
	if loss := StandbyLoss(r, s, now); loss > vm.Standby.LossLimit() {
		return vmConflict(vm, "a failover could lose %s of writes, and max_loss is %s", api.TimeSpan(loss),
			api.TimeSpan(vm.Standby.LossLimit())).Do("%s", accept)
	}
	return nil
}

func submitPromotion(tx *Tx, t *api.Task) *api.Error {
	var args api.StandbyPromoteArgs
	if err := optionalArgs(t, &args); err != nil {
		return err
	}
	vm := VMs.Get(tx, t.Object)
	for other := range Tasks.By(tx, "object", api.KindVM+"/"+t.Object) {
		if !other.Ended() && (other.Verb == api.TaskStandbyPromote || other.Verb == api.TaskMigrate && LastRoundPossible(tx, vm)) {
			return vmConflict(vm, "is already being moved, by task %s", other.Name).Do("wait for the task, or cancel it")
		}
	}
	return PromotionObstacle(tx, vm, args, tx.Time)
}

// drillStandby turns a drill into a promotion, because a rehearsal must not lose writes.
func drillStandby(tx *Tx, t *api.Task) *api.Error {
	vm := VMs.Get(tx, t.Object)
	if !LastRoundPossible(tx, vm) {
		return vmConflict(vm, "cannot be replicated, so a drill would lose writes").Do("see: debvisor standby list")
	}
	t.Verb = api.TaskStandbyPromote
	t.Args = nil
	t.Deadline = tx.Time.Add(api.TaskDeadlineMax)
	t.Drill = &api.Drill{Task: t.Name, From: DiskNode(tx, vm), Since: tx.Time}
	return submitPromotion(tx, t)
}

// runningPromotion returns the task with that name if it is to promote the VM's standby.
func runningPromotion(tx *Tx, name string, vm *api.VM) (*api.Task, *api.Error) {
	t, err := taskIn(tx, name, api.TaskRunning)
	if err == nil && (t.Verb != api.TaskStandbyPromote || t.Cancel || t.Object != keyOf(&vm.Meta) || t.Created < vm.Created) {
		return nil, vmConflict(vm, "is not to be promoted by task %s", name)
	}
	return t, err
}

// PromotionHalt is the body of standby.halt.
type PromotionHalt struct {
	VM   string `json:"vm"` // ID
	Task string `json:"task"`
}

// HaltForPromotion shuts a VM down until the task has ended.
var HaltForPromotion = effect("standby.halt", func(tx *Tx, in PromotionHalt) *api.Error {
	vm, s, err := editLocalStandby(tx, in.VM)
	if err != nil {
		return err
	}
	if _, err := runningPromotion(tx, in.Task, vm); err != nil || !vm.On() {
		return err
	}
	if s.HaltedBy == in.Task {
		return vmConflict(vm, "was started during the promotion")
	}
	s.HaltedBy = in.Task
	LocalStandbys.put(tx, *s)
	off := *vm
	off.Power = api.PowerOff
	VMs.put(tx, off)
	return nil
}).from(VersionLocalStandby)

// endPromotion starts the VM that a task has stopped, on whichever node has it now.
func endPromotion(tx *Tx, t *api.Task) {
	vm, s, err := editLocalStandby(tx, cmp.Or(VMs.Get(tx, t.Object), &api.VM{}).ID)
	if err != nil || s.HaltedBy != t.Name {
		return
	}
	s.HaltedBy = ""
	LocalStandbys.put(tx, *s)
	if !vm.On() && planStartRefusal(tx, vm) == nil {
		on := *vm
		on.Power = api.PowerOn
		VMs.put(tx, on)
	}
}

// PromotionStopTask names the task with which a VM's node confirms that the guest is gone, if it can send no last round.
func PromotionStopTask(promotion *api.Task) string {
	return fmt.Sprintf("standby-stop-%d", promotion.Created)
}

// Promotion is the body of standby.promote.
type Promotion struct {
	Assignment
	Task string `json:"task,omitzero"` // empty: an automatic failover
}

// PromoteStandby gives the volumes of a standby the names of the VM's own, and assigns the VM to their node.
var PromoteStandby = transition("standby.promote", Instances, func(tx *Tx, in Promotion) (*api.Instance, *api.Error) {
	vm, s, err := editLocalStandby(tx, in.VM)
	if err != nil {
		return nil, err
	}
	have := Instances.Get(tx, vm.ID)
	state := standbystate.Of(s)
	if have == nil || have.Migration != nil || in.Node == "" || in.Node != copyNode(tx, s.Disks) || state.Mixed() || state.Advancing() {
		return nil, vmConflict(vm, "is migrating, or has no complete standby on node %.64q", in.Node)
	}
	task, err := authorizePromotion(tx, vm, s, in.Task)
	if err != nil {
		return nil, err
	}
	if err := checkLicensedNode(tx, vm, have.Owner, in.Node); err != nil {
		return nil, err
	}
	if n := Nodes.Get(tx, in.Node); lacksHypervisor(tx, n, vm) {
		return nil, vmConflict(vm, "%s", wrongHypervisor(n, vm).Message)
	}
	releasePrevious(tx, vm, s)
	s.Node = in.Node
	s.Promoted = &api.StandbyPromotion{From: DiskNode(tx, vm), To: in.Node, At: tx.Time, Loss: StandbyLoss(tx, s, tx.Time), Task: in.Task}
	s.Promoted.Backup = keepUnverifiedPoint(tx, vm, s, task)
	if err := swapCopies(tx, vm, s); err != nil {
		return nil, err
	}
	s.Unconfirmed = false
	s.ShutDown = nil
	LocalStandbys.put(tx, *s)
	i := ownerless(*have, "")
	i.Hardware = hardwareOf(tx, vm)
	if task != nil && task.Drill != nil {
		i.Drill = &api.Drill{Task: task.Name, From: s.Promoted.From, Since: tx.Time}
	}
	Instances.put(tx, i)
	if task != nil {
		endPromotion(tx, task)
	}
	return assignInstance(tx, in.Assignment)
}).from(VersionLocalStandby)

// authorizePromotion checks that no guest of the VM runs, and that its policy or a user accepts the loss. It returns that user's task.
func authorizePromotion(tx *Tx, vm *api.VM, s *api.LocalStandby, task string) (*api.Task, *api.Error) {
	if task == "" {
		if hold := StandbyFailover(tx, vm, tx.Time); !hold.Due {
			return nil, vmConflict(vm, "%s", cmp.Or(hold.Reason, "has not lost its node"))
		}
		return nil, nil
	}
	t, err := runningPromotion(tx, task, vm)
	if err != nil {
		return nil, err
	}
	var args api.StandbyPromoteArgs
	_ = optionalArgs(t, &args) // they were checked when the task was submitted
	if err := PromotionObstacle(tx, vm, args, tx.Time); err != nil {
		return nil, err
	}
	if err := lossObstacle(tx, vm, s, args.AcceptLoss, tx.Time); err != nil {
		return nil, err
	}
	if StandbyCurrent(tx, vm, s) {
		return t, nil
	}
	if !args.AcceptLoss && (LastRoundPossible(tx, vm) || t.Drill != nil) {
		return nil, vmConflict(vm, "has writes that its standby lacks")
	}
	i := Instances.Get(tx, vm.ID)
	stop := Tasks.Get(tx, PromotionStopTask(t))
	confirmed := stop != nil && stop.Verb == api.TaskStop && stop.Object == t.Object && stop.State == api.TaskDone &&
		vm.Modified <= stop.Created
	if i.Owner != "" && !confirmed {
		return nil, vmConflict(vm, "may still be running on node %s", i.Owner)
	}
	return t, nil
}

// swapCopies exchanges the volumes and snapshots of a VM and its standby, and leaves the VM's own as a former copy.
func swapCopies(tx *Tx, vm *api.VM, s *api.LocalStandby) *api.Error {
	migrated := StandbyReceiving(tx, s) // the migration has brought the last writes and the firmware state
	former := api.FormerCopy{Definition: formerDefinition(tx, vm), Time: lastWrite(tx, vm.ID, tx.Time)}
	former.Diverged = !migrated && !StandbyCurrent(tx, vm, s)
	former.Snapshots = takeSnapshots(tx, vm)
	former.Diverged = former.Diverged || s.Damaged != ""
	if former.Diverged || s.Unconfirmed {
		renewGeneration(tx, vm)
	} else if safeStandbys(tx) {
		former.Baseline = s.Held.Content.Manifest
	}
	var promoted []string
	for _, own := range diskVolumes(tx, vm) {
		promoted = append(promoted, cmp.Or(StandbyCopyOf(tx, vm, s, own), &api.StandbyDisk{}).Volume)
	}
	for i, own := range diskVolumes(tx, vm) {
		id := promoted[i]
		if id == "" { // the user has accepted a blank disk
			var err *api.Error
			if id, err = createCopy(tx, vm, own, s.Node); err != nil {
				return err
			}
		}
		swapVolumes(tx, first(Volumes.By(tx, "id_of", own.ID)), first(Volumes.By(tx, "id_of", id)))
		if former.Diverged {
			recordPromotion(tx, s, id)
		}
		promoted[i] = id
		former.Disks = append(former.Disks, api.StandbyDisk{Source: id, Volume: own.ID, Holds: vm.Disks[i].Name})
	}
	for _, d := range s.Disks {
		if !slices.Contains(promoted, d.Volume) {
			standbyContent(tx, vm, s).release(tx, d)
		}
	}
	restoreSnapshots(tx, &api.TrashItem{Snapshots: s.Snapshots}, vm, promoted)
	volumes := diskVolumes(tx, vm)
	made := slices.IndexFunc(volumes, func(v *api.Volume) bool { return madeReplica(tx, v) != nil })
	if !migrated && !s.Unconfirmed && s.Held.Content.HostState && made >= 0 {
		refill(tx, volumes[made], api.VolumeRestore{Disk: vm.Disks[made].Name, HostState: true, Point: s.Held})
	}
	leaveCopy(tx, former)
	unplaceStandby(tx, s)
	return checkQuotas(tx)
}

// takeSnapshots ends the work on the volumes that a VM leaves, and takes away the snapshots in them.
func takeSnapshots(tx *Tx, vm *api.VM) (taken []api.Snapshot) {
	tasks := slices.Collect(Tasks.By(tx, "object", api.KindVM+"/"+keyOf(&vm.Meta)))
	for _, key := range volumesOf(vm) {
		tasks = slices.AppendSeq(tasks, Tasks.By(tx, "object", api.KindVolume+"/"+key))
	}
	bound := []string{api.TaskSnapshot, api.TaskSnapshotRevert, api.TaskSnapshotDelete, api.TaskMoveVolume}
	for _, t := range tasks {
		if !t.Ended() && slices.Contains(bound, t.Verb) {
			abortTask(tx, *t)
		}
	}
	loseMemory(tx, vm.ID, DiskNode(tx, vm))
	for _, s := range snapshotsOf(tx, vm.ID) {
		taken = append(taken, *s)
		Snapshots.delete(tx, keyOf(&s.Meta))
	}
	return taken
}

// swapVolumes gives a copy the name and the declaration of a VM's volume, which gets the name of a copy.
func swapVolumes(tx *Tx, own, standby *api.Volume) {
	Volumes.delete(tx, keyOf(&own.Meta))
	Volumes.delete(tx, keyOf(&standby.Meta))
	left := asCopy(tx, *own, standby.StandbyOf)
	for _, row := range slices.Collect(Volumes.By(tx, "source", keyOf(&own.Meta))) {
		if row.Clone == api.CloneLinked && !row.Whole || awaitsSource(tx, row) { // it needs that very volume
			clone := *row
			clone.Source = left.Name
			Volumes.put(tx, clone)
		}
	}
	putRenamed(tx, left)
	v := *standby
	v.Name = own.Name
	v.Labels = own.Labels
	v.OwnerVM = own.OwnerVM
	v.Protected = own.Protected
	v.SizeBytes = cmp.Or(own.SizeBytes, v.SizeBytes)
	v.StandbyOf = ""
	v.Forks = forksOf(tx, own)
	earlier := append([]string{own.ID}, strings.Fields(own.Continues)...)
	v.Continues = strings.Join(earlier[:min(len(earlier), continuesMax)], " ")
	if v.Restored() {
		form := successor(*own, 0, v.Pool)
		copyOrigin(&v, own)
		v.DeclaredPool = form.DeclaredPool
		v.DeclaredNode = form.DeclaredNode
	}
	putRenamed(tx, v)
}
