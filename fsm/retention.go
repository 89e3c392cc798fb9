package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// clockSkew is how far the time of a backup, which is that of a node, may be behind the cluster's.
const clockSkew = time.Minute

// PolicyOfBackup returns the policy whose keep rules apply to a backup: the one that created it, or else the first that adopts the
// name of that one. Without either, the backup never expires.
func PolicyOfBackup(r Reader, b *api.Backup) *api.BackupPolicy {
	if b.Policy == "" {
		return nil
	}
	if p := BackupPolicies.Get(r, api.Key(b.Tenant, b.Policy)); p != nil && createdBy(b, p) {
		return p
	}
	return first(BackupPolicies.By(r, "adopts", api.Key(b.Tenant, b.Policy)))
}

// createdBy tells a policy from an earlier one with its name. Backups from before cluster version 7, and those that were found in a
// store, do not have its ID.
func createdBy(b *api.Backup, p *api.BackupPolicy) bool {
	if b.PolicyID != "" {
		return b.PolicyID == p.ID
	}
	return b.Created >= p.Created && b.Time.After(p.CreatedAt.Add(-clockSkew))
}

// expiredByRules applies keep rules to the backups of one VM in one store, newest first. It loads a time zone, so Apply must never
// call it.
func expiredByRules(r Reader, keep api.Retention, backups []*api.Backup) []*api.Backup {
	zone := time.UTC
	for _, b := range backups {
		if p := PolicyOfBackup(r, b); p != nil {
			zone = p.Schedule().Zone()
			break
		}
	}
	expired := expiredDespiteRepeats(keep, backups, zone)
	if zone != time.UTC {
		anyway := keep.Expired(backups, time.UTC)
		expired = slices.DeleteFunc(expired, func(b *api.Backup) bool { return CountedInUTC(r, b.Time) && !slices.Contains(anyway, b) })
	}
	return expired
}

// expiredDespiteRepeats is Retention.Expired, except that identical backups push out no different one.
func expiredDespiteRepeats(keep api.Retention, backups []*api.Backup, zone *time.Location) []*api.Backup {
	expired := keep.Expired(backups, zone)
	different := withoutRepeats(backups)
	if len(different) == len(backups) {
		return expired
	}
	anyway := keep.Expired(different, zone)
	return slices.DeleteFunc(expired, func(b *api.Backup) bool { return slices.Contains(different, b) && !slices.Contains(anyway, b) })
}

// withoutRepeats omits each backup of a stopped VM to which the next one has added nothing.
func withoutRepeats(newestFirst []*api.Backup) (different []*api.Backup) {
	var next *api.Backup
	for _, b := range newestFirst {
		if next == nil || !next.Stopped || next.NewBytes > 0 || !b.Stopped || b.DataBytes != next.DataBytes {
			different = append(different, b)
		}
		if b.Good() {
			next = b
		}
	}
	return different
}

// CountedInUTC reports whether a backup or snapshot is from before cluster version 7, when all keep rules counted in UTC. It also
// stays for as long as they would have kept it.
func CountedInUTC(r Reader, taken time.Time) bool {
	activation := signIns.Get(r, signInsBegan)
	return r.ClusterVersion() < Version7 || activation != nil && taken.Before(activation.CreatedAt)
}

// UnchangedSince returns the scheduled snapshot that still shows the disks of a stopped VM; nil: they may have changed.
func UnchangedSince(r Reader, vm *api.VM) *api.Snapshot {
	i := Instances.Get(r, vm.ID)
	if i == nil || i.State != api.InstanceStopped {
		return nil
	}
	for s := range Snapshots.By(r, "vm_id", vm.ID) {
		scheduled := s.Why == api.SnapshotBySchedule && s.State == api.SnapshotReady
		if scheduled && s.Current && s.CreatedAt.After(i.ReportedAt) && hasDisksOf(r, s, vm) {
			return s
		}
	}
	return nil
}

func hasDisksOf(r Reader, s *api.Snapshot, vm *api.VM) bool {
	changed := func(d api.SnapshotDisk) bool {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		return v == nil || v.ID != d.VolumeID || v.SizeBytes != d.SizeBytes || len(slices.Collect(VMs.By(r, "volume", keyOf(&v.Meta)))) > 1
	}
	return s.Definition != nil && slices.Equal(volumesOf(s.Definition), volumesOf(vm)) && !slices.ContainsFunc(s.Disks, changed)
}
