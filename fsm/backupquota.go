package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// usageOfBackup is what a backup counts against its tenant's quota. It is not part of usageOf: licenses do not limit backups, and
// a recovery that turns a copy into a backup must not be refused.
//
// Backups share blocks, and what one has added stays in the store while later ones use it. So each counts with all of its data.
func usageOfBackup(b *api.Backup) api.Usage {
	switch {
	case (b.Plan != "" || b.Diverged) && b.CopyOf == "": // a failover or a recovery plan has stored it
	case b.State == api.BackupCreating:
		return api.Usage{Backups: 1, BackupDataBytes: max(b.ReservedBytes, b.DataBytes)}
	case b.State == api.BackupReady:
		return api.Usage{Backups: 1, BackupDataBytes: b.DataBytes}
	case b.State == api.BackupFailed:
		return api.Usage{BackupDataBytes: b.AbandonedBytes}
	}
	return api.Usage{}
}

// chargeAbandoned records the uploads of a failed attempt, if a bucket locks them. Otherwise a tenant with a quota could fill the
// store by canceling backups.
func chargeAbandoned(tx *Tx, b api.Backup, bytes int64) {
	store := BackupStores.Get(tx, b.Store)
	limited := func(t *api.Tenant) bool { return t.Quota != nil && t.Quota.BackupDataBytes != nil }
	if store.Lock > 0 && !store.Directory() && slices.ContainsFunc(Lineage(tx, b.Tenant), limited) {
		b.AbandonedBytes += bytes
		Backups.put(tx, b)
	}
}

// holdAbandoned keeps the row of a failed backup for as long as its uploads are locked.
func holdAbandoned(tx *Tx, b *api.Backup) {
	if b.AbandonedBytes > 0 {
		b.LockedUntil = tx.Time.Add(BackupStores.Get(tx, b.Store).Lock)
		b.Manifest = "" // the next attempt at a copy has it
	}
}

// backupReserve is the most data that a new backup of a VM can have, as far as the cluster knows the sizes of its disks.
func backupReserve(r Reader, vm *api.VM, policy string) (bytes int64) {
	omitsDisks := policy != "" && len(vm.ExcludedDisks()) < len(vm.Disks)
	for _, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil || omitsDisks && d.ExcludeFromBackup {
			continue
		}
		size := v.SizeBytes
		for replica := range Replicas.By(r, "of_id", v.ID) {
			size = max(size, replica.SizeBytes)
		}
		bytes += size
	}
	return bytes
}

// checkBackupQuota returns CodeLimit unless the tenant of a backup and its parents have room for more, and CodeForbidden if they
// may not use its store.
func checkBackupQuota(r Reader, b *api.Backup, more api.Usage) *api.Error {
	if savesFormerVM(r, b) {
		return nil
	}
	if err := checkBackupAllowed(r, b); err != nil && more.Backups > 0 {
		return err
	}
	for _, t := range Lineage(r, b.Tenant) {
		if t.Quota == nil || t.Quota.Backups == nil && t.Quota.BackupDataBytes == nil {
			continue
		}
		total := TotalUsage(r, t.Name)
		growth := more.Amounts(nil)
		for i, a := range total.Amounts(t.Quota) {
			if a.Bound != nil && growth[i].Used > 0 && a.Used+growth[i].Used > *a.Bound {
				return backupOverQuota(b, t.Name, a, growth[i].Used)
			}
		}
	}
	return nil
}

func backupOverQuota(b *api.Backup, tenant string, a api.Amount, more int64) *api.Error {
	what, raise := "backups", "debvisor tenant set "+tenant+" --quota-backups N"
	if a.Bytes {
		what, raise = "backup data", "debvisor tenant set "+tenant+" --quota-backup-data SIZE"
	}
	return api.Errorf(api.CodeLimit, "quota exceeded for %s: usage would be %s", what, a.Text(a.Used+more)).
		At("quota."+a.Name).On(api.KindTenant, tenant).
		Allow("%s, of which %s are left", a.Text(*a.Bound), a.Text(max(0, *a.Bound-a.Used))).
		Do("delete backups that are not locked (debvisor backup list --tenant %s), or ask an administrator to run: %s", b.Tenant, raise)
}

// savesFormerVM reports whether a backup saves a VM that has failed over to another region. A failback waits for it.
func savesFormerVM(r Reader, b *api.Backup) bool {
	rep := ReplicationOf(r, b.VMID)
	if rep == nil || rep.Role == api.RoleOwner || b.Policy != "" || b.CopyOf != "" {
		return false
	}
	owner := RegionOf(r, rep.Ownership.Owner)
	return owner != nil && owner.StoreName() == b.Store
}

// reserveMore raises the reservation of a backup whose node has found larger disks, before the node writes them.
func reserveMore(tx *Tx, b api.Backup, bytes int64) *api.Error {
	if bytes <= b.ReservedBytes {
		return nil
	}
	if err := checkBackupQuota(tx, &b, api.Usage{BackupDataBytes: bytes - b.ReservedBytes}); err != nil {
		return err
	}
	b.ReservedBytes = bytes
	Backups.put(tx, b)
	return nil
}

// quotaRefusal says why the quota refuses the backup or copy that the policy has to start now; nil: it does not, or none is due.
func (d *backupDestination) quotaRefusal() *api.Error {
	if d.r.counted(quotaTenants) == 0 || d.last != nil && d.last.State == api.BackupCreating {
		return nil
	}
	next := api.Backup{Tenant: d.vm.Tenant, VMID: d.vm.ID, Policy: d.policy.Name, State: api.BackupCreating}
	newest := func(store string) *api.Backup {
		return d.newest(func(b *api.Backup) bool { return b.Store == store && b.Policy == d.policy.Name && b.Good() })
	}
	source := newest(d.policy.Store)
	if d.check == api.CheckCopy {
		if copied := newest(d.store); source == nil || copied != nil && copied.Manifest == source.Manifest {
			return nil
		}
		next.DataBytes = source.DataBytes
		return checkBackupQuota(d.r, &next, usageOfBackup(&next))
	}
	next.ReservedBytes = backupReserve(d.r, d.vm, d.policy.Name)
	refusal := checkBackupQuota(d.r, &next, usageOfBackup(&next))
	if refusal == nil || source != nil && !laterOf(source.Time, source.CreatedAt).Before(d.policy.Schedule().Last(d.now)) {
		return nil
	}
	return refusal
}
