package fsm

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

func storeSize(r Reader, state *api.BackupStoreState, now time.Time) api.StoreBackupStatus {
	s := *cmp.Or(catalogOf(r).stores[state.Name], &api.StoreBackupStatus{})
	s.Store = state.Name
	s.UsedBytes = state.UsedBytes
	s.Lock = BackupStores.Get(r, state.Name).LockText()
	if s.UsedBytes > 0 {
		s.DedupRatio = float64(s.DataBytes) / float64(s.UsedBytes)
	}
	if len(state.Usage) > 0 {
		days := max(1, now.Sub(state.Usage[0].Time).Hours()/24)
		s.DailyGrowth = int64(float64(s.UsedBytes-state.Usage[0].UsedBytes) / days)
	}
	return s
}

// ExpiredBackups applies retention to the selected backups of a tenant, separately for each VM and store. It omits backups
// that are locked, kept, diverged, left behind or in use, the last good one that holds a disk, and the newest ancestor of each disk.
func ExpiredBackups(r Reader, tenant string, keep api.Retention, now time.Time, selected func(*api.Backup) bool) (keys []string) {
	return expiredAmong(r, Backups.Prefix(r, tenant+"/"), keep, now, selected)
}

func expiredAmong(r Reader, backups iter.Seq[*api.Backup], keep api.Retention, now time.Time, selected func(*api.Backup) bool) []string {
	var keys []string
	seen := map[[2]string]bool{}
	for b := range backups {
		group := [2]string{b.VMID, b.Store}
		if seen[group] || !selected(b) {
			continue
		}
		seen[group] = true
		stored, descent := retentionGroup(r, b)
		expired := expiredByRules(r, keep, slices.DeleteFunc(slices.Clone(stored), func(o *api.Backup) bool { return !selected(o) }))
		staying := slices.DeleteFunc(stored, func(o *api.Backup) bool { return slices.Contains(expired, o) })
		for _, old := range expired {
			if BackupHeld(r, old, now) != nil || len(DisksOnlyIn(old, staying)) > 0 || descent.lastAncestor(old, staying) {
				staying = append(staying, old)
			} else if old.VMID == b.VMID {
				keys = append(keys, keyOf(&old.Meta))
			}
		}
	}
	return keys
}

// retentionGroup lists the backups that the keep rules count together with b, newest first. Those of a VM's former ID count with
// the ones that it has now, unless their descent is unknown or the former VM can still return from the trash.
func retentionGroup(r Reader, b *api.Backup) ([]*api.Backup, *Descent) {
	group, descent := backupsWithDescent(r, b.Tenant, b.VMID)
	unknown := func(o *api.Backup) bool {
		return o.State == api.BackupReady && (!descent.definition(o).RecordsForks || descent.OfBackup(o) == api.DescentUnknown)
	}
	id := cmp.Or(descent.vm.ID, b.VMID)
	if id != b.VMID && TrashOf(r, api.KindVM, b.Tenant, b.VMID) == nil && !slices.ContainsFunc(group, unknown) {
		group = append(group, BackupsOf(r, b.Tenant, id)...)
		slices.SortStableFunc(group, newestBackupFirst)
	}
	return slices.DeleteFunc(group, func(o *api.Backup) bool { return o.Store != b.Store || descent.awaitsDecision(o) }), descent
}

// retentionSpares is Apply's check of a backup that a rule has chosen, perhaps before a rollback.
func retentionSpares(r Reader, b *api.Backup) bool {
	useless := func(other *api.Backup) bool { return !other.Good() || other.Store != b.Store || other.Name == b.Name }
	if r.ClusterVersion() < Version5 {
		return len(slices.DeleteFunc(BackupsOf(r, b.Tenant, b.VMID), useless)) == 0
	}
	group, descent := retentionGroup(r, b)
	others := slices.DeleteFunc(group, useless)
	return len(others) == 0 || descent.awaitsDecision(b) || descent.lastAncestor(b, others)
}

func sameBackupDisk(a, b api.BackupDisk) bool {
	return a.Name == b.Name || a.VolumeID != "" && a.VolumeID == b.VolumeID
}

// DisksOnlyIn names the disks of a backup that no good one among other backups of its VM holds.
func DisksOnlyIn(b *api.Backup, others []*api.Backup) (names []string) {
	for _, d := range b.Disks {
		same := func(o api.BackupDisk) bool { return sameBackupDisk(o, d) }
		if !slices.ContainsFunc(others, func(o *api.Backup) bool { return o.Good() && slices.ContainsFunc(o.Disks, same) }) {
			names = append(names, d.Name)
		}
	}
	return names
}

// ExpiredByPolicy lists the backups that a policy deletes. One with restore tests keeps the last tested backup of each VM,
// which has the result.
func ExpiredByPolicy(r Reader, p *api.BackupPolicy, now time.Time) []string {
	return expiredByPolicy(r, Backups.Prefix(r, p.Tenant+"/"), p, now)
}

// ExpiredOfVM is ExpiredByPolicy for the backups of one VM.
func ExpiredOfVM(r Reader, p *api.BackupPolicy, vmID string, now time.Time) []string {
	return expiredByPolicy(r, Backups.By(r, "vm_id", vmID), p, now)
}

func expiredByPolicy(r Reader, backups iter.Seq[*api.Backup], p *api.BackupPolicy, now time.Time) []string {
	if Suspended(r, p.Tenant) {
		return nil
	}
	own := func(b *api.Backup) bool { return PolicyOfBackup(r, b) == p }
	return slices.DeleteFunc(expiredAmong(r, backups, p.Retention(), now, own), func(key string) bool {
		b := Backups.Get(r, key)
		return p.Test != nil && b.Test != nil && !slices.ContainsFunc(BackupsOf(r, b.Tenant, b.VMID),
			func(other *api.Backup) bool {
				return own(other) && other.Test != nil && other.Test.Time.After(b.Test.Time)
			})
	})
}
