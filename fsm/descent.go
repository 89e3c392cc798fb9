package fsm

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// mergedForksMax limits the history of a disk that its volume and its backups remember together.
const mergedForksMax = 4 * api.DiskForksMax

// Descent says how the copies of one VM are related to the data that it has now. It is for one goroutine.
type Descent struct {
	r           Reader
	vm          *api.VM
	volumes     []*api.Volume             // of its disks
	forks       map[string][]api.DiskFork // by lineage
	definitions map[string]*api.BackupDefinition
}

// NewDescent reads the forks of a VM's disks. Its backups add those that the state lacks, e.g. after a cluster restore. vm is nil
// if it does not exist in this region.
func NewDescent(r Reader, vm *api.VM, backups []*api.Backup) *Descent {
	d := &Descent{r: r, vm: cmp.Or(vm, &api.VM{}), forks: map[string][]api.DiskFork{}, definitions: map[string]*api.BackupDefinition{}}
	for _, v := range diskVolumes(r, d.vm) {
		v = cmp.Or(v, &api.Volume{})
		d.volumes = append(d.volumes, v)
		d.learn(lineage(v), forksOf(r, v))
	}
	for _, b := range backups {
		if b.Diverged || d.definitions[b.Definition] != nil {
			continue
		}
		volumes := d.definition(b).Volumes
		for i := range volumes {
			d.learn(lineage(&volumes[i]), forksUntil(volumes[i].Forks, b.CreatedAt))
		}
	}
	for _, b := range backups {
		for _, disk := range b.Disks {
			if later := b.LaterForks.Of(disk.Name); later != nil {
				id, _ := d.Held(b, disk)
				d.learn(id, later)
			}
		}
	}
	return d
}

// forksOf omits a restore that has yet to fill the volume, because it may fail.
func forksOf(r Reader, v *api.Volume) []api.DiskFork {
	forks := v.Forks
	if len(forks) > 0 && !mayHoldWrites(r, v) {
		forks = forks[:len(forks)-1]
	}
	return forksUntil(forks, v.ModifiedAt)
}

// forksUntil omits the forks of another cluster whose clock was ahead. They would discard the copies that this one takes.
func forksUntil(forks []api.DiskFork, known time.Time) (past []api.DiskFork) {
	for _, f := range forks {
		if !f.Time.After(known) {
			past = append(past, f)
		}
	}
	return past
}

func (d *Descent) learn(disk string, forks []api.DiskFork) {
	if len(forks) > 0 {
		d.forks[disk] = mergeForks(d.forks[disk], forks)
	}
}

// mergeForks returns a new list with the forks of both, oldest first.
func mergeForks(known, more []api.DiskFork) []api.DiskFork {
	all := slices.Clone(known)
	for _, f := range lastForks(more, api.DiskForksMax) {
		if !slices.ContainsFunc(all, f.Equal) {
			all = append(all, f)
		}
	}
	slices.SortStableFunc(all, func(a, b api.DiskFork) int { return a.Time.Compare(b.Time) })
	return lastForks(all, mergedForksMax)
}

func lastForks(forks []api.DiskFork, n int) []api.DiskFork { return forks[max(0, len(forks)-n):] }

func (d *Descent) definition(b *api.Backup) *api.BackupDefinition {
	if d.definitions[b.Definition] == nil {
		d.definitions[b.Definition] = cmp.Or(BackupDefinitions.Get(d.r, b.Definition), &api.BackupDefinition{})
	}
	return d.definitions[b.Definition]
}

// Forks finds the history of a disk by its lineage, and then by its name, as a restore does.
func (d *Descent) Forks(disk, name string) []api.DiskFork {
	named := slices.IndexFunc(d.vm.Disks, func(have api.Disk) bool { return have.Name == name })
	if named < 0 || slices.ContainsFunc(d.volumes, func(v *api.Volume) bool { return lineage(v) == disk }) {
		return d.forks[disk]
	}
	forks := slices.Clone(d.forks[lineage(d.volumes[named])])
	for i := range forks {
		if forks[i].Lineage == disk { // it was restored to a new volume, which then took its place
			forks[i].Lineage = ""
		}
	}
	return forks
}

// At judges a copy that holds an instant of the disk with that lineage and name.
func (d *Descent) At(disk, name string, instant time.Time) string {
	if d.r.ClusterVersion() < Version5 || instant.IsZero() {
		return api.DescentUnknown
	}
	return api.DescentAt(d.Forks(disk, name), instant)
}

// Held returns the lineage of a disk in a backup, and its instant. That follows the forks that the backup has recorded, even
// if a clock has stood still.
func (d *Descent) Held(b *api.Backup, disk api.BackupDisk) (string, time.Time) {
	volumes := d.definition(b).Volumes
	for i := range volumes {
		v := &volumes[i]
		if v.ID != disk.VolumeID {
			continue
		}
		if n := len(v.Forks); n > 0 && v.Forks[n-1].Time.Equal(b.Time) {
			return lineage(v), b.Time.Add(time.Nanosecond)
		}
		return lineage(v), b.Time
	}
	return disk.VolumeID, b.Time
}

// OfDisk judges one disk of a backup.
func (d *Descent) OfDisk(b *api.Backup, disk api.BackupDisk) string {
	id, instant := d.Held(b, disk)
	forks := d.Forks(id, disk.Name)
	descent := api.DescentAt(forks, instant)
	switch {
	case descent == api.DescentAncestor && slices.ContainsFunc(forks, func(f api.DiskFork) bool { return f.From.Equal(instant) }):
		return descent // the disk was restored from it
	case b.Diverged:
		return api.DescentLeftBehind
	case api.Abandoned(descent):
		return descent
	case b.Safety && !d.undone(b) && !d.restoreRecorded(b): // its restore is incomplete, or was not recorded
		return api.DescentDiscarded
	case !d.definition(b).RecordsForks:
		return api.DescentUnknown
	}
	return descent
}

// restoreRecorded reports whether forks say which disks of a safety backup were replaced. Its other disks are ancestors.
func (d *Descent) restoreRecorded(b *api.Backup) bool {
	return d.definition(b).RecordsForks && slices.ContainsFunc(b.Disks, func(disk api.BackupDisk) bool {
		id, instant := d.Held(b, disk)
		return api.Abandoned(api.DescentAt(d.Forks(id, disk.Name), instant))
	})
}

// undone reports whether the volumes of a safety backup have come back from the trash, which undid the restore.
func (d *Descent) undone(b *api.Backup) bool {
	for _, held := range b.Disks {
		if !slices.ContainsFunc(d.volumes, func(v *api.Volume) bool { return v.ID == held.VolumeID }) {
			return false
		}
	}
	return slices.ContainsFunc(d.volumes, func(v *api.Volume) bool { return v.ModifiedAt.After(b.Time) && v.Modified > b.Created })
}

// OfBackup judges all disks of a backup together.
func (d *Descent) OfBackup(b *api.Backup) string {
	if len(b.Disks) == 0 {
		return d.OfDisk(b, api.BackupDisk{})
	}
	descent := ""
	for _, disk := range b.Disks {
		descent = api.JointDescent(descent, d.OfDisk(b, disk))
	}
	return descent
}

// protects is false for a backup that a restore of the VM would not choose.
func (d *Descent) protects(b *api.Backup) bool { return b.Good() && !api.Abandoned(d.OfBackup(b)) }

// awaitsDecision reports whether only a user may delete a backup, because of the writes in it.
func (d *Descent) awaitsDecision(b *api.Backup) bool {
	return b.Diverged || d.OfBackup(b) == api.DescentLeftBehind
}

// lacks is the span of the VM's writes that a backup does not have. Writes that the VM itself has lost do not count.
func (d *Descent) lacks(b *api.Backup, now time.Time) time.Duration {
	var abandoned []time.Duration
	for _, disk := range b.Disks {
		id, instant := d.Held(b, disk)
		var sum time.Duration
		for _, f := range api.ForksInEffect(d.Forks(id, disk.Name)) {
			if !f.From.Before(instant) {
				sum += max(0, f.Time.Sub(f.From))
			}
		}
		abandoned = append(abandoned, sum)
	}
	if len(abandoned) == 0 {
		return now.Sub(b.Time)
	}
	return now.Sub(b.Time) - slices.Min(abandoned)
}

// lastAncestor reports whether a recovery would prefer a backup to all others for one of its disks.
func (d *Descent) lastAncestor(b *api.Backup, others []*api.Backup) bool {
	usable := func(b *api.Backup, disk api.BackupDisk) bool { return b.Good() && !api.Abandoned(d.OfDisk(b, disk)) }
	for _, disk := range b.Disks {
		replaces := func(other *api.Backup) bool {
			at := slices.IndexFunc(other.Disks, func(o api.BackupDisk) bool { return sameBackupDisk(o, disk) })
			return at >= 0 && !other.Time.Before(b.Time) && usable(other, other.Disks[at])
		}
		if usable(b, disk) && !slices.ContainsFunc(others, replaces) {
			return true
		}
	}
	return false
}

// OfSnapshot judges a snapshot. The tree of snapshots also shows the rollbacks that no fork records.
func (d *Descent) OfSnapshot(s *api.Snapshot) string {
	descent := api.DescentAncestor
	for _, disk := range s.Disks {
		v := cmp.Or(first(Volumes.By(d.r, IndexObjectID, disk.VolumeID)), &api.Volume{})
		descent = api.JointDescent(descent, d.At(lineage(v), disk.Name, s.TakenAt))
	}
	for other := range Snapshots.By(d.r, "vm_id", s.VMID) {
		if other.Current && other.TakenAt.Before(s.TakenAt) {
			return api.JointDescent(descent, api.DescentDiscarded)
		}
	}
	return descent
}

// SpareLastAncestor takes the newest snapshot from which a VM descends out of surplus, if a keep rule has preferred a discarded one.
func SpareLastAncestor(r Reader, vm *api.VM, surplus []*api.Snapshot) []*api.Snapshot {
	if len(surplus) == 0 {
		return nil
	}
	d := NewDescent(r, vm, nil)
	ready := slices.DeleteFunc(snapshotsOf(r, vm.ID), func(s *api.Snapshot) bool { return s.State != api.SnapshotReady })
	slices.SortFunc(ready, func(a, b *api.Snapshot) int { return b.TakenAt.Compare(a.TakenAt) })
	last := slices.IndexFunc(ready, func(s *api.Snapshot) bool { return !api.Abandoned(d.OfSnapshot(s)) })
	if last < 0 || !slices.ContainsFunc(ready[:last], func(s *api.Snapshot) bool { return !slices.Contains(surplus, s) }) {
		return surplus
	}
	return slices.DeleteFunc(surplus, func(s *api.Snapshot) bool { return s == ready[last] })
}

// StandbyDiscarded reports whether a standby holds writes that a rollback has discarded since its last round.
func StandbyDiscarded(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	return s.Held != nil && slices.ContainsFunc(diskVolumes(r, vm), func(v *api.Volume) bool {
		return s.Disk(v.ID) != nil && s.Held.Number < v.Modified && api.Abandoned(api.DescentAt(forksOf(r, v), s.Held.Instant()))
	})
}

// BackupsLeftBehind lists, for each VM and newest first, the backups with writes left behind that no user has marked as kept.
func BackupsLeftBehind(r Reader) (byVM [][]*api.Backup) {
	suspects := maps.Clone(catalogOf(r).forked)
	for v := range Volumes.Ordered(r, "left_behind") {
		for _, id := range catalogOf(r).vms[lineage(v)] {
			suspects[id] = v.Tenant
		}
		for vm := range VMs.By(r, "volume", keyOf(&v.Meta)) {
			suspects[vm.ID] = v.Tenant
		}
	}
	for _, id := range slices.Sorted(maps.Keys(suspects)) {
		backups, d := backupsWithDescent(r, suspects[id], id)
		backups = slices.DeleteFunc(backups, func(b *api.Backup) bool {
			return b.State != api.BackupReady || b.Kept || d.OfBackup(b) != api.DescentLeftBehind
		})
		if len(backups) > 0 {
			byVM = append(byVM, backups)
		}
	}
	return byVM
}

func leavesBehind(v *api.Volume) bool {
	return slices.ContainsFunc(v.Forks, func(f api.DiskFork) bool { return f.LeftBehind })
}

// backupsWithDescent is BackupsOf, with the descent of the VM that continues those backups.
func backupsWithDescent(r Reader, tenant, vmID string) ([]*api.Backup, *Descent) {
	backups := BackupsOf(r, tenant, vmID)
	var vm *api.VM
	if at := slices.IndexFunc(backups, func(b *api.Backup) bool { return b.State == api.BackupReady }); at >= 0 {
		vm = VMOfBackup(r, backups[at])
	}
	return backups, NewDescent(r, vm, backups)
}

// NewestBackupOfVolume finds a volume's newest good ancestor among the backups of all VMs, e.g. of one that has detached it, or from
// which it was restored under another name. disk is its name in that backup.
func NewestBackupOfVolume(r Reader, v *api.Volume) (newest *api.Backup, disk string) {
	search := func(wanted string, until time.Time, forks []api.DiskFork) {
		for _, id := range catalogOf(r).vms[wanted] {
			backups := BackupsOf(r, v.Tenant, id)
			d := NewDescent(r, nil, backups)
			d.forks[wanted] = forksUntil(d.forks[wanted], until)
			d.learn(wanted, forks)
			for _, b := range backups {
				at := slices.IndexFunc(b.Disks, func(held api.BackupDisk) bool {
					found, instant := d.Held(b, held)
					return found == wanted && (held.VolumeID == v.ID || !instant.After(until)) && !api.Abandoned(d.OfDisk(b, held))
				})
				if at >= 0 && b.Good() && (newest == nil || b.Time.After(newest.Time)) {
					newest = b
					disk = b.Disks[at].Name
				}
			}
		}
	}
	search(lineage(v), v.CreatedAt, v.Forks)
	for _, f := range api.ForksInEffect(v.Forks) {
		if f.Lineage != "" && newest == nil {
			search(f.Lineage, f.From, []api.DiskFork{{Time: f.Time, From: f.From}})
		}
	}
	return newest, disk
}
