package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// recordFork notes that a volume continues from a copy. A fork without a time happens now.
func recordFork(tx *Tx, v *api.Volume, fork api.DiskFork) {
	continueHistory(tx, v, forksOf(tx, v), fork)
}

// continueHistory is recordFork for a volume that takes over the earlier forks of its disk.
func continueHistory(tx *Tx, v *api.Volume, earlier []api.DiskFork, fork api.DiskFork) {
	if tx.ClusterVersion() < Version5 {
		return
	}
	if fork.Time.IsZero() {
		fork.Time = tx.Time
	}
	forks := append(slices.Clone(earlier), fork)
	forked := *v
	forked.Forks = lastForks(forks, api.DiskForksMax)
	Volumes.put(tx, forked)
	replicateFork(tx, &forked)
	vm := first(VMs.By(tx, "volume", keyOf(&v.Meta)))
	if vm != nil && len(forks) > api.DiskForksMax {
		keepForgotten(tx, vm, &forked, forks)
	}
}

// replicateFork starts a round to the other regions once a user has discarded data, which their newest point may hold. v may be nil.
func replicateFork(tx *Tx, v *api.Volume) {
	if v == nil || len(v.Forks) == 0 || !mayHoldWrites(tx, v) {
		return
	}
	cause := v.Forks[len(v.Forks)-1].Cause
	vm := first(VMs.By(tx, "volume", keyOf(&v.Meta)))
	if vm == nil || cause != api.ForkRollback && cause != api.ForkRestore {
		return
	}
	if rep := ReplicationOf(tx, vm.ID); rep != nil && rep.Role == api.RoleOwner {
		wanted := *rep
		wanted.Wanted = tx.Index
		Replications.put(tx, wanted)
	}
}

// keepForgotten marks the backups as kept that were left behind by a fork which a volume no longer remembers.
func keepForgotten(tx *Tx, vm *api.VM, v *api.Volume, all []api.DiskFork) {
	for _, row := range BackupsOf(tx, vm.Tenant, vm.ID) {
		forgotten := api.DescentAt(all, row.Time) == api.DescentLeftBehind && api.DescentAt(v.Forks, row.Time) != api.DescentLeftBehind
		kept, _ := keepMark(row)
		kept = kept || row.Kept && tx.ClusterVersion() < Version6
		if forgotten && row.State == api.BackupReady && !kept && !row.Diverged {
			b := *row
			setKeepMark(tx, &b, true, "has writes that were left behind")
			Backups.put(tx, b)
		}
	}
}

func recordRollback(tx *Tx, s *api.Snapshot) {
	for _, disk := range s.Disks {
		if v := first(Volumes.By(tx, IndexObjectID, disk.VolumeID)); v != nil {
			recordFork(tx, v, api.DiskFork{Cause: api.ForkRollback, From: s.TakenAt, Source: api.CopySnapshot + "/" + s.OwnName()})
		}
	}
}

// replacedDisk is what a restore has to know of a volume before it replaces it.
type replacedDisk struct {
	vmID  string
	forks []api.DiskFork
	lost  bool // so its later copies are left behind, and not discarded
}

func diskBefore(r Reader, vm *api.VM, planned RestoredVolume) replacedDisk {
	old := first(Volumes.By(r, IndexObjectID, planned.Replaces))
	switch {
	case old == nil: // a restored VM gets its former ID unless a user has put it in the trash
		gone := first(VMs.By(r, IndexObjectID, vm.ID)) == nil && first(Backups.By(r, "vm_id", vm.ID)) != nil
		return replacedDisk{vmID: vm.ID, lost: gone}
	case !mayHoldWrites(r, old) && len(old.Forks) > 0: // the restore is repeated
		return replacedDisk{vm.ID, forksOf(r, old), old.Forks[len(old.Forks)-1].LeftBehind}
	}
	return replacedDisk{vm.ID, forksOf(r, old), volumeUnreadable(r, old)}
}

func (old replacedDisk) continueIn(tx *Tx, v *api.Volume, fork api.DiskFork) {
	fork.Cause = api.ForkRestore
	if old.lost {
		fork.Cause = api.ForkRecovery
		fork.LeftBehind = true
	}
	continueHistory(tx, v, old.forks, fork)
}

// restartIn records that a new volume gets no copy.
func (old replacedDisk) restartIn(tx *Tx, v *api.Volume, planned RestoredVolume) {
	var fork api.DiskFork
	if planned.FromImage { // a volume that depends on an image or a source begins a lineage
		fork.Lineage = planned.Volume.RestoredFrom
	}
	old.continueIn(tx, v, fork)
}

// restoreIn records that a new volume gets a disk of a backup.
func (old replacedDisk) restoreIn(tx *Tx, v *api.Volume, b *api.Backup, disk string) {
	d := NewDescent(tx, nil, []*api.Backup{b})
	source, instant := d.Held(b, *b.Disk(disk))
	fork := api.DiskFork{From: instant, Source: api.CopyBackup + "/" + b.Name}
	if source != lineage(v) && b.VMID != old.vmID {
		fork.Lineage = source
	}
	if s := LocalStandbys.Get(tx, old.vmID); s != nil && s.Held != nil && s.Held.Content.Manifest == b.Manifest && !b.Diverged {
		fork.From = notFinal(s.Held, tx.Time).Instant()
	}
	d.learn(lineage(v), old.forks)
	old.forks = d.forks[lineage(v)]
	old.continueIn(tx, v, fork)
}

// recordReturn notes that a VM goes back to a volume that was set aside. One that is attached beside its successor changes nothing.
func recordReturn(tx *Tx, vm *api.VM, v *api.Volume, was *api.VolumeSetAside) {
	beside := slices.ContainsFunc(diskVolumes(tx, vm), func(other *api.Volume) bool {
		return other != nil && other.ID != v.ID && lineage(other) == lineage(v)
	})
	if was.VMID == vm.ID && !was.Time.IsZero() && !beside {
		recordFork(tx, v, api.DiskFork{Cause: api.ForkRestore, From: was.Time, Source: api.CopyVolume + "/" + v.Name})
	}
}

// recordFailover gives the volumes of an arriving VM their history. Choosing an older point discards the newer ones.
func recordFailover(tx *Tx, rep *api.Replication, s *api.Standby, b *api.Backup) {
	if tx.ClusterVersion() < Version5 {
		return
	}
	backups := BackupsOf(tx, b.Tenant, b.VMID)
	d := NewDescent(tx, nil, backups)
	chosen := slices.ContainsFunc(backups, func(other *api.Backup) bool {
		return other.Plan == b.Plan && other.Time.After(b.Time) && d.protects(other) && StoreUnreachable(tx, other.Store) == ""
	})
	for _, disk := range b.Disks {
		v := *standbyVolume(tx, s, s.Volumes[disk.Name])
		source, instant := d.Held(b, disk)
		v.Forks = lastForks(d.forks[source], api.DiskForksMax)
		if cmp.Or(FailoverOf(tx, rep), &api.Failover{}).Mode == api.FailoverGraceful {
			putIfChanged(tx, Volumes, v)
			continue
		}
		fork := api.DiskFork{Cause: api.ForkFailover, From: instant, Source: api.CopyBackup + "/" + b.Name, LeftBehind: !chosen}
		continueHistory(tx, &v, v.Forks, fork)
	}
}

// recordPromotion follows a promotion that has lost writes. The age of an unconfirmed standby is unknown.
func recordPromotion(tx *Tx, s *api.LocalStandby, volumeID string) {
	if s.Unconfirmed || s.Held == nil {
		return
	}
	fork := api.DiskFork{Cause: api.ForkPromotion, LeftBehind: true}
	if slices.ContainsFunc(s.Disks, func(d api.StandbyDisk) bool { return d.Volume == volumeID && d.Holds != "" }) {
		fork.From = notFinal(s.Held, tx.Time).Instant()
		fork.Source = api.CopyStandby
	}
	recordFork(tx, first(Volumes.By(tx, IndexObjectID, volumeID)), fork)
}
