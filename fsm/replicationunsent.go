package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// carryUnsent completes a new point with the last backups of the VMs that the owner could not send. The point is as old as
// the oldest of them, so that the lag of the plan is that of its worst VM.
func carryUnsent(tx *Tx, rep *api.Replication, point *api.RecoveryPoint, unsent []api.UnsentVM) *api.Error {
	if len(unsent) == 0 {
		return nil
	}
	if point.VMs+len(unsent) > api.PlanVMsMax {
		return api.Errorf(api.CodeLimit, "the point has %d VMs", point.VMs+len(unsent)).Allow("at most %d", api.PlanVMsMax)
	}
	var seen []string
	for _, b := range PointBackups(tx, rep, point.Number) {
		seen = append(seen, b.VMID, b.VM)
	}
	point.PartialAt = point.Time
	for _, vm := range unsent {
		u := unsentSeries(tx, rep, vm, point)
		if !api.IsUUID(u.ID) || api.CheckName("name", u.Name) != nil || slices.Contains(seen, u.ID) || slices.Contains(seen, u.Name) {
			return api.Invalid("unsent", "has a VM that is not valid, or that the point has twice")
		}
		seen = append(seen, u.ID, u.Name)
		u.Last = point.Number
		u.Reason = api.CleanText(vm.Reason, waitingReasonMax)
		if u.Time.Before(point.Time) {
			point.Time = u.Time
		}
	}
	return nil
}

// unsentSeries returns the entry of a VM that also missed the point before, or else adds one.
func unsentSeries(r Reader, rep *api.Replication, vm api.UnsentVM, point *api.RecoveryPoint) *api.UnsentVM {
	for i, u := range rep.Unsent {
		if u.ID == vm.ID && rep.Point(0) != nil && u.Affects(*rep.Point(0)) {
			return &rep.Unsent[i]
		}
	}
	u := api.UnsentVM{ID: vm.ID, Name: vm.Name, Time: point.PartialAt, First: point.Number}
	if b := lastReceived(r, rep, vm.ID); b != nil {
		u.Name = b.VM
		u.Backup = keyOf(&b.Meta)
		u.Time = cmp.Or(rep.Point(b.Point), &api.RecoveryPoint{Time: b.Time}).TakenAt()
	}
	rep.Unsent = append(rep.Unsent, u)
	return &rep.Unsent[len(rep.Unsent)-1]
}

// lastReceived is the newest backup that a plan has of a VM in this region; nil: it has none.
func lastReceived(r Reader, rep *api.Replication, vmID string) *api.Backup {
	backups := slices.Concat(FailoverBackups(r, rep, &api.Failover{}), waitingBackups(r, rep, func(api.WaitingVM) bool { return true }))
	if s := Standbys.Get(r, vmID); s != nil && s.Plan == keyOf(&rep.Meta) {
		backups = append(backups, Backups.Get(r, s.Backup))
	}
	return backupOfVM(backups, vmID)
}

// unsentAreLeased reports whether the unsent VMs that a takeover would start are known to run under a witness's lease. Their
// nodes have not said so in this round, so it must hold for the point before.
func unsentAreLeased(r Reader, rep *api.Replication, witness string, unsent []api.UnsentVM) bool {
	var leased []*api.Backup
	if before := rep.Point(0); before != nil && before.Witness == witness {
		leased = PointBackups(r, rep, before.Number)
	}
	return !slices.ContainsFunc(unsent, func(u api.UnsentVM) bool {
		return backupOfVM(leased, u.ID) == nil && lastReceived(r, rep, u.ID) != nil
	})
}

// carried reports whether a stored point has an older backup in the place of an unsent VM.
func carried(rep *api.Replication, backup string) bool {
	return slices.ContainsFunc(rep.Unsent, func(u api.UnsentVM) bool {
		return u.Backup == backup && slices.ContainsFunc(rep.Points, u.Affects)
	})
}

// pruneUnsent drops the entries whose points are gone.
func pruneUnsent(rep *api.Replication) {
	rep.Unsent = slices.DeleteFunc(rep.Unsent, func(u api.UnsentVM) bool { return !slices.ContainsFunc(rep.Points, u.Affects) })
	if len(rep.Unsent) == 0 {
		rep.Unsent = nil
	}
}

// StaleData describes the unsent VMs of a failover that starts these backups. age is that of their oldest data at the time now.
func StaleData(rep *api.Replication, run *api.Failover, backups []*api.Backup, now time.Time) (age time.Duration, notes []string) {
	if run.Retry || run.Mode == api.FailoverGraceful {
		return 0, nil
	}
	for _, u := range rep.UnsentFor(run.Point) {
		if u.Backup == "" {
			notes = append(notes, fmt.Sprintf("vm %s does not start, because it was never sent: %s", u.Name, u.Reason))
		} else if backupOfVM(backups, u.ID) != nil {
			age = max(age, now.Sub(u.Time))
			notes = append(notes, fmt.Sprintf("vm %s starts with its data of %s, because it was not sent since: %s", u.Name,
				u.Time.UTC().Format(time.RFC3339), u.Reason))
		}
	}
	return age, notes
}

// exceedsMaxLoss reports whether an automatic failover has to leave an unsent VM to a person.
func (a *advance) exceedsMaxLoss(b *api.Backup) bool {
	age, _ := StaleData(a.rep, &a.run, []*api.Backup{b}, a.run.BeganAt)
	return a.run.Mode == api.FailoverAutomatic && age > a.plan.LossLimit()
}
