package backup

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/backup/lib/unusual"
)

// incident sums up what is held of one VM.
type incident struct {
	vm                 *api.VM     // nil: it is deleted, or runs in another region
	first              *api.Backup // the oldest held one
	backups, snapshots int
	addedBytes         int64
	oldest             time.Time
	suspicious         *api.Backup // the oldest before an unusual change
}

func incidents(r *service.Report) (all []*incident) {
	byVM := map[string]*incident{}
	of := func(vm *api.VM, id string) *incident {
		if vm != nil {
			id = vm.ID
		}
		if byVM[id] == nil {
			byVM[id] = &incident{vm: vm, oldest: r.Now}
			all = append(all, byVM[id])
		}
		return byVM[id]
	}
	for b := range fsm.Backups.Ordered(r.View, "incident") {
		of(fsm.VMOfBackup(r.View, b), api.Key(b.Tenant, b.VMID)).addBackup(b, r.Now)
	}
	for s := range fsm.Snapshots.Ordered(r.View, "held") {
		i := of(fsm.VMs.Get(r.View, api.Key(s.Tenant, s.VM)), s.VMID)
		i.snapshots++
		if s.TakenAt.Before(i.oldest) {
			i.oldest = s.TakenAt
		}
	}
	return all
}

func (i *incident) addBackup(b *api.Backup, now time.Time) {
	if b.Anomaly.Active(now) && (i.suspicious == nil || b.Time.Before(i.suspicious.Time)) {
		i.suspicious = b
	}
	if b.HeldAt.IsZero() {
		return
	}
	i.backups++
	i.addedBytes += b.AddedBytes
	if i.first == nil || b.Time.Before(i.first.Time) {
		i.first = b
		i.oldest = b.Time
	}
}

func (i *incident) reportHold(r *service.Report, object *api.Meta, vm string) {
	c := r.Check(object, api.EventCopiesHeld)
	c.Reveals = api.KindBackup
	c.Inspect(cmdline.New("backup release --vm %s --plan", vm))
	c.Fail("vm %s has copies on hold for an incident (backups: %d, adding %s to their stores; snapshots: %d); the oldest is %s old",
		api.Key(object.Tenant, vm), i.backups, api.FormatSize(i.addedBytes), i.snapshots, ageText(r.Now.Sub(i.oldest)))
	c.Manually("Release them once the guest is clean and has a new backup. Keep rules then delete the expired ones.")
}

func ageText(age time.Duration) string {
	if age >= 2*day {
		return api.TimeSpan(age.Truncate(day))
	}
	return api.TimeSpan(max(time.Minute, age.Truncate(time.Minute)))
}

func judgeIncidents(r *service.Report) {
	for _, i := range service.Shared(r, incidents) {
		if i.vm == nil {
			continue
		}
		if i.backups+i.snapshots > 0 {
			i.reportHold(r, &i.vm.Meta, i.vm.Name)
		}
		if b := i.suspicious; b != nil && b.HeldAt.IsZero() {
			c := r.Check(&i.vm.Meta, api.EventBackupAnomaly)
			c.Reveals = api.KindBackup
			c.Repair(cmdline.New("backup hold %s", i.vm.Name))
			c.Fail("the files of vm %s may have been encrypted: after backup %s, %s; that backup is kept until %s",
				c.Key(), b.Name, b.Anomaly.Reason, b.Anomaly.Until.UTC().Format(time.RFC3339))
			c.Manually("This is only a hint; new media files or archives look the same. Check the guest. If it is healthy, [[run "+
				"instead: %s|release its backups instead.]]",
				cmdline.New("backup release --vm %s", i.vm.Name).In(i.vm.Tenant))
		}
	}
}

// judgeHeldBackups reports the holds of VMs that are not in this cluster.
func judgeHeldBackups(r *service.Report) {
	for _, i := range service.Shared(r, incidents) {
		if i.vm == nil && i.first != nil {
			i.reportHold(r, &i.first.Meta, i.first.VM)
		}
	}
}

func anomalyNotes(p *api.BackupPolicy) []api.Note {
	kept := p.KeepLast + p.KeepHourly + p.KeepDaily + p.KeepWeekly + p.KeepMonthly + p.KeepYearly
	if p.AnomalyHold == 0 || kept == 0 || kept >= unusual.HistoryMin {
		return nil
	}
	key := api.Key(p.Tenant, p.Name)
	return []api.Note{plannote.Warning("backup_anomaly", "backup_policy %s keeps too few backups to notice an unusual one; keep at least %d",
		key, unusual.HistoryMin).On(api.KindBackupPolicy, key)}
}
