package fsm

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// StoreStatus sums up a store.
func StoreStatus(r Reader, state *api.BackupStoreState, now time.Time) api.StoreBackupStatus {
	s, _ := NewProtection(r, now).Store(state)
	return s
}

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
// that are locked, kept, diverged or in use, and the last good one that holds a disk.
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
		stored := slices.DeleteFunc(BackupsOf(r, b.Tenant, b.VMID), func(o *api.Backup) bool { return o.Store != b.Store || o.Diverged })
		expired := keep.Expired(slices.DeleteFunc(slices.Clone(stored), func(o *api.Backup) bool { return !selected(o) }))
		staying := slices.DeleteFunc(stored, func(o *api.Backup) bool { return slices.Contains(expired, o) })
		for _, old := range expired {
			if BackupHeld(r, old, now) != nil || len(DisksOnlyIn(old, staying)) > 0 {
				staying = append(staying, old)
			} else {
				keys = append(keys, keyOf(&old.Meta))
			}
		}
	}
	return keys
}

// DisksOnlyIn names the disks of a backup that no good one among other backups of its VM holds.
func DisksOnlyIn(b *api.Backup, others []*api.Backup) (names []string) {
	for _, d := range b.Disks {
		same := func(o api.BackupDisk) bool { return o.Name == d.Name || o.VolumeID != "" && o.VolumeID == d.VolumeID }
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
	own := func(b *api.Backup) bool { return b.Tenant == p.Tenant && b.Policy == p.Name }
	return slices.DeleteFunc(expiredAmong(r, backups, p.Retention(), now, own), func(key string) bool {
		b := Backups.Get(r, key)
		return p.Test != nil && b.Test != nil && !slices.ContainsFunc(BackupsOf(r, b.Tenant, b.VMID),
			func(other *api.Backup) bool {
				return own(other) && other.Test != nil && other.Test.Time.After(b.Test.Time)
			})
	})
}
