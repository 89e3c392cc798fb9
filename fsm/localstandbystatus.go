package fsm

import (
	"cmp"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// UncopiedDisks names the disks of a VM of which its standby has no copy to start from.
func UncopiedDisks(r Reader, vm *api.VM, s *api.LocalStandby) (names []string) {
	for i, source := range diskVolumes(r, vm) {
		if d := StandbyCopyOf(r, vm, s, source); d == nil || d.Holds == "" || s.Held == nil || s.Held.Number == 0 {
			names = append(names, vm.Disks[i].Name)
		}
	}
	return names
}

// lastWrite is the last time at which a guest may have written: now, unless the VM has lost its node.
func lastWrite(r Reader, vmID string, now time.Time) time.Time {
	if i := Instances.Get(r, vmID); i != nil && i.Owner == "" && i.Recovery != nil {
		return i.Recovery.Since
	}
	return now
}

// StandbyLoss is the span of the writes that the held point may lack, rounded up to seconds. It is zero without a point.
func StandbyLoss(r Reader, s *api.LocalStandby, now time.Time) time.Duration {
	if s.Held == nil || s.Held.Final || StandbyHasLastRound(r, s) {
		return 0
	}
	return WritesLost(s.Held.Time, lastWrite(r, s.Name, now))
}

// WritesLost is the span of writes that a copy of one instant lacks if the guest could write until another, rounded up to seconds.
func WritesLost(copied, lastWrite time.Time) time.Duration {
	return (max(0, lastWrite.Sub(copied)) + time.Second - 1).Truncate(time.Second)
}

// StandbyHasLastRound reports whether a standby got its last round in a cluster shutdown, and the VM has lost its disks without
// having run since. A promotion still saves those disks if they return.
func StandbyHasLastRound(r Reader, s *api.LocalStandby) bool {
	if r.ClusterVersion() < Version5 || s.Held == nil || !s.Held.Content.Stopped || s.Unconfirmed {
		return false
	}
	shutdown := LastClusterShutdown(r)
	i := Instances.Get(r, s.Name)
	vm := VMOfStandby(r, s)
	if shutdown == nil || s.Held.Number < shutdown.Index || i == nil || i.ReportedAt.After(s.Held.Instant()) {
		return false
	}
	copied := len(UncopiedDisks(r, vm, s)) == 0 && !StandbyPrecedesRestore(r, vm, s) && !StandbyDiscarded(r, vm, s)
	return copied && UnreachableDisk(r, vm) != ""
}

// StandbyHold is the state of an automatic failover. It is zero unless a VM with a standby has lost its node.
type StandbyHold struct {
	Due     bool   // the standby can be promoted now
	Blocked bool   // only an operator or the return of a node helps
	Reason  string // why it is not due
}

// StandbyFailover decides whether a VM fails over to its standby without an operator.
func StandbyFailover(r Reader, vm *api.VM, now time.Time) StandbyHold {
	s := LocalStandbys.Get(r, vm.ID)
	i := Instances.Get(r, vm.ID)
	if s == nil || !vm.On() || i == nil || i.Owner != "" || i.Recovery == nil || UnreachableDisk(r, vm) == "" {
		return StandbyHold{}
	}
	lost := i.Recovery
	blocked := func(format string, args ...any) StandbyHold {
		return StandbyHold{Blocked: true, Reason: fmt.Sprintf(format, args...)}
	}
	if StandbyBeingWritten(s) && nodeIsLive(r, s.Node) {
		return StandbyHold{Reason: "waiting until node " + s.Node + " has written the last round to the standby"}
	}
	if err := automaticObstacle(r, vm, s, now); err != nil {
		return blocked("%s; %s", err.Message, err.Next)
	}
	promote := "to start from the standby, run: debvisor standby promote " + vm.Name
	if safeStandbys(r) {
		promote = "to start from the newest copy, " + recoverAdvice(vm)
	}
	switch until := standbyWaitEnd(r, vm, lost); {
	case nodeIsLive(r, DiskNode(r, vm)):
		return blocked("disk %s is lost; %s", UnreachableDisk(r, vm), promote)
	case s.ShutDown != nil && *s.ShutDown == api.StandbyShutdown{Node: lost.From, Epoch: lost.FromEpoch}:
		return blocked("waiting for node %s, which was shut down cleanly and has newer data; %s", lost.From, promote)
	case now.Before(until):
		return StandbyHold{Reason: fmt.Sprintf("waiting for node %s until %s; the VM then starts from its standby on node %s", lost.From,
			until.UTC().Format(time.RFC3339), s.Node)}
	}
	return StandbyHold{Due: true}
}

// automaticObstacle says why a VM would not start from its standby without an operator; nil: it would.
func automaticObstacle(r Reader, vm *api.VM, s *api.LocalStandby, now time.Time) *api.Error {
	if err := StartRefusal(r, vm); err != nil {
		return err
	}
	if err := StandbyUnfit(r, vm); err != nil {
		return err
	}
	return lossObstacle(r, vm, s, false, now)
}

// StandbyStatusOf is the verdict on the standby of a VM. It says nothing about fencing.
func StandbyStatusOf(r Reader, s *api.LocalStandby, now time.Time) api.StandbyStatus {
	vm := VMOfStandby(r, s)
	status := api.StandbyStatus{Tenant: vm.Tenant, VM: vm.Name, From: DiskNode(r, vm), Node: cmp.Or(copyNode(r, s.Disks), s.Node),
		RPO: vm.Standby.RPOLimit(), MaxLoss: vm.Standby.LossLimit(), Wait: vm.Standby.WaitTime(), Promoted: s.Promoted}
	partial := standbystate.Of(s).Partial()
	if s.Held != nil && len(UncopiedDisks(r, vm, s)) == 0 && !partial && !s.Unconfirmed && standbyNodeProblem(r, vm, s) == "" {
		status.SyncedAt = s.Held.Time
		status.Loss = new(StandbyLoss(r, s, now))
		status.SentBytes = s.Held.Content.AddedBytes
		status.ReadBytes = s.Held.Content.ReadBytes
		status.Duration = s.Held.Content.Duration
	}
	if err := automaticObstacle(r, vm, s, now); err != nil {
		status.Obstacle = err.Message
	}
	for _, d := range s.Disks {
		status.Volumes = append(status.Volumes, StandbyVolumeOf(r, d).Name)
	}
	for f := range FormerCopies.By(r, "vm_id", vm.ID) {
		if f.Diverged {
			status.UnsavedOn = including(status.UnsavedOn, f.Node)
		}
	}
	for b := range Backups.By(r, "diverged", vm.ID) {
		if b.Tenant == vm.Tenant && b.Plan == "" && b.State == api.BackupReady {
			status.Diverged = append(status.Diverged, b.Name)
		}
	}
	status.State, status.Reason = judgeStandby(r, vm, s, status.Loss, now)
	return status
}

func judgeStandby(r Reader, vm *api.VM, s *api.LocalStandby, loss *time.Duration, now time.Time) (state, reason string) {
	hold := StandbyFailover(r, vm, now)
	source, sourcePasses := StandbySourceProblem(r, vm)
	target, targetPasses := StandbyTargetProblem(r, vm, s)
	former := first(FormerCopies.By(r, "vm_id", vm.ID))
	owner := Nodes.Get(r, cmp.Or(Instances.Get(r, vm.ID), &api.Instance{}).Owner)
	switch {
	case ConfirmObstacle(r, vm) != nil:
		return api.StandbyBlocked, "the VM " + ConfirmObstacle(r, vm).Message + "; " + ConfirmObstacle(r, vm).Next
	case hold.Blocked || s.Unconfirmed:
		return api.StandbyBlocked, cmp.Or(hold.Reason, source)
	case hold != StandbyHold{}:
		return api.StandbyFailingOver, cmp.Or(hold.Reason, Instances.Get(r, vm.ID).Reason)
	case owner != nil && owner.Lost && vm.On():
		return api.StandbyBlocked, fmt.Sprintf("node %[1]s is unreachable, and may still be running the VM; if it is powered off, run: "+
			"debvisor node confirm-off %[1]s", owner.Name)
	case owner != nil && owner.Lease != api.NodeLive:
		return api.StandbyFailing, source
	case s.Damaged != "":
		return api.StandbyFailing, damagedStandby(vm, s).Message
	case UnreachableDisk(r, vm) != "" && loss != nil:
		return api.StandbyFailing, source + "; to start from the newest copy, " + recoverAdvice(vm)
	case RestoreFailed(r, vm):
		return api.StandbyFailing, "the restore of the VM has failed; to start from the newest copy, " + recoverAdvice(vm)
	case source != "" && !sourcePasses:
		return api.StandbyFailing, source
	case target != "" && !targetPasses:
		return api.StandbyFailing, target
	case s.Node == "" && former != nil && FormerCopyOpen(r, former):
		return api.StandbyCopying, "node " + former.Node + " is saving the VM's former disks, which then become the standby"
	case s.Node == "" && former != nil && !nodeIsLive(r, former.Node):
		return api.StandbyFailing, "the VM has no standby since it left node " + former.Node + ", which is unreachable"
	case s.Error != "":
		return api.StandbyFailing, s.Error
	case unfitNode(r, s) != "":
		return api.StandbyFailing, "the VM could not start from its standby, because node " + s.Node + " " + unfitNode(r, s)
	case loss == nil && s.Previous != nil:
		return api.StandbyCopying, "the standby is moving; the copy on node " + s.Previous.Node + " stays until the new one is complete"
	case loss == nil || StandbyPrecedesRestore(r, vm, s) || StandbyDiscarded(r, vm, s):
		return api.StandbyCopying, cmp.Or(source, target, roundDelay(r, vm, s))
	case *loss > vm.Standby.RPOLimit():
		return api.StandbyLagging, cmp.Or(source, target, roundDelay(r, vm, s))
	}
	return api.StandbyReady, ""
}

// unfitNode says why a VM could not start on its standby's node; empty: it could, or a host update has the node for a while.
func unfitNode(r Reader, s *api.LocalStandby) string {
	n := Nodes.Get(r, s.Node)
	switch {
	case n == nil || NodeUpdating(r, s.Node):
		return ""
	case n.Unschedulable:
		return "is cordoned"
	}
	return s.Unfit
}

// NodeUpdating reports whether a rolling update has taken a node out of service.
func NodeUpdating(r Reader, node string) bool {
	u := ActiveUpdate(r, node)
	return u != nil && u.Phase != api.UpdatePending && u.Phase != api.UpdateDownload
}

// roundDelay says what the next point waits for.
func roundDelay(r Reader, vm *api.VM, s *api.LocalStandby) string {
	if s.Overwritten != 0 {
		return "node " + s.Node + " is restoring the standby after an aborted migration"
	}
	if s.Next != nil {
		return "node " + s.Node + " is writing a round to the standby"
	}
	for t := range Tasks.By(r, "object", api.KindVM+"/"+keyOf(&vm.Meta)) {
		if t.Verb == api.TaskBackup && t.State == api.TaskRunning {
			return "backup task " + t.Name + " is reading the VM's disks"
		}
	}
	if first(Transfers.By(r, "open", vm.ID)) != nil {
		return "replication to another region is reading the VM's disks"
	}
	return "the VM's disks are being sent to node " + s.Node
}

// StandbysCatchingUp lists the keys of the VMs that have their disks or their standby on a node, and whose standby may lack
// writes from before since.
func StandbysCatchingUp(r Reader, node string, since time.Time) (keys []string) {
	for s := range LocalStandbys.All(r) {
		vm := VMOfStandby(r, s)
		if s.Node != node && DiskNode(r, vm) != node {
			continue
		}
		if standbyNodeProblem(r, vm, s) != "" || len(UncopiedDisks(r, vm, s)) > 0 || s.Held == nil ||
			!s.Held.Final && s.Held.Time.Before(since) {
			keys = append(keys, keyOf(&vm.Meta))
		}
	}
	return keys
}
