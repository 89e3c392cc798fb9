package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// thinPoints applies the keep rules of a plan after a new point. They also apply to backups that no point lists any more, such
// as those from before a failover. The backups of VMs that have left the plan stay.
func thinPoints(tx *Tx, rep *api.Replication) {
	plan := RecoveryPlans.Get(tx, keyOf(&rep.Meta))
	rules := plan.Retention()
	if tx.ClusterVersion() < Version7 && (plan.Keep != 0 || plan.Thins()) { // any rule turns the defaults of the others off
		rules.Hourly = plan.KeepHourly
		rules.Daily = plan.KeepDaily
	}
	newest := PointBackups(tx, rep, rep.Points[0].Number)
	used := cmp.Or(UsedPoint(tx, rep), &api.RecoveryPoint{}).Number
	expired := ExpiredPoints(tx, rep, rules)
	rep.Points = slices.DeleteFunc(rep.Points, func(p api.RecoveryPoint) bool {
		one := first(Backups.By(tx, "point", pointKey(rep.Tenant, rep.Name, p.Number)))
		replaced := one == nil || one.Store != newest[0].Store // a listed point would keep the former store from being deleted
		return p.Number != used && (replaced || slices.ContainsFunc(expired, func(b *api.Backup) bool { return b.Point == p.Number }))
	})
	pruneUnsent(rep)
	Replications.put(tx, *rep)
	for _, current := range newest {
		backups := BackupsOf(tx, rep.Tenant, current.VMID)
		descent := NewDescent(tx, nil, backups)
		backups = slices.DeleteFunc(backups, func(b *api.Backup) bool { return b.Plan != rep.Name || descent.awaitsDecision(b) })
		for _, row := range expiredOfPlan(tx, rules, backups) {
			if BackupHeld(tx, row, tx.Time) == nil {
				b := *row
				b.State = api.BackupDeleting
				Backups.put(tx, b)
			}
		}
	}
}

// ExpiredPoints applies keep rules to the points of a plan. It returns one backup for each point, which sums up its VMs.
func ExpiredPoints(r Reader, rep *api.Replication, rules api.Retention) []*api.Backup {
	var points []*api.Backup
	for _, p := range rep.Points {
		sum := api.BackupContent{Time: p.TakenAt(), Stopped: true}
		for b := range Backups.By(r, "point", pointKey(rep.Tenant, rep.Name, p.Number)) {
			sum.Stopped = sum.Stopped && b.Stopped
			sum.DataBytes += b.DataBytes
			sum.NewBytes += b.NewBytes
		}
		points = append(points, &api.Backup{State: api.BackupReady, Point: p.Number, BackupContent: sum})
	}
	return expiredOfPlan(r, rules, points)
}

func expiredOfPlan(r Reader, rules api.Retention, backups []*api.Backup) []*api.Backup {
	if r.ClusterVersion() < Version7 {
		return rules.Expired(backups, time.UTC)
	}
	return expiredDespiteRepeats(rules, backups, time.UTC)
}
