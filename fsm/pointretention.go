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
	var points []*api.Backup
	for _, p := range rep.Points {
		points = append(points, &api.Backup{State: api.BackupReady, Point: p.Number, BackupContent: api.BackupContent{Time: p.TakenAt()}})
	}
	expired := rules.Expired(points, time.UTC)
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
		for _, row := range rules.Expired(backups, time.UTC) {
			if BackupHeld(tx, row, tx.Time) == nil {
				b := *row
				b.State = api.BackupDeleting
				Backups.put(tx, b)
			}
		}
	}
}
