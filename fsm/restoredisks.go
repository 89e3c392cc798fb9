package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// RestoreForm lists what a restore creates beside its VM.
type RestoreForm struct {
	Volumes   []RestoredVolume `json:"volumes,omitzero"`
	Firewalls []api.Firewall   `json:"firewalls,omitzero"`

	Relocate bool `json:"relocate,omitzero" since:"4"` // the VM leaves its node, which cannot hold these volumes
}

// RestoredVolume is a new volume for a disk of the restored VM.
type RestoredVolume struct {
	Volume   api.Volume `json:"volume"`
	Own      bool       `json:"own,omitzero"`      // it is deleted with the VM
	Disk     string     `json:"disk,omitzero"`     // in the backup; empty: the volume stays blank
	Replaces string     `json:"replaces,omitzero"` // ID of the volume that makes way for it
	KeepAs   string     `json:"keep_as,omitzero"`  // new name of that volume; empty: it is deleted

	Source DiskSource `json:"source,omitzero" since:"4"` // in a restore that names no backup

	FromImage bool `json:"from_image,omitzero" since:"5"` // it has no copy, and starts again from its image or source
}

// plannedDisk is a disk of the backup's VM, of the replaced VM, or of both.
type plannedDisk struct {
	api.Disk
	held    string      // its name in the backup; empty: that has no data of it
	volume  api.Volume  // to create
	current *api.Volume // of the replaced VM; nil: none
	clone   bool        // as in DiskSource
}

// declaredDisks plans the volumes of a VM in their declared form.
func (p *restorePlanner) declaredDisks(vm *api.VM) *api.Error {
	disks := p.backupDisks()
	if p.replaced != nil {
		disks = p.withCurrentDisks(disks)
	}
	vm.Disks = nil
	for _, d := range disks {
		if err := p.planVolume(vm, &d); err != nil {
			return err
		}
		vm.Disks = append(vm.Disks, d.Disk)
	}
	return nil
}

func (p *restorePlanner) backupDisks() (disks []plannedDisk) {
	for _, d := range p.def.AllDisks() {
		planned, held := plannedDisk{Disk: d}, api.BackupDisk{Name: d.Name, Pool: DefaultPool}
		for _, excluded := range p.def.Excluded {
			if excluded.Disk.Name == d.Name {
				held.SizeBytes = excluded.SizeBytes
			}
		}
		for _, v := range p.def.Volumes {
			if v.Name == d.Volume {
				held.Pool = v.Pool
			}
		}
		if data := p.b.Disk(d.Name); data != nil {
			held = *data
			planned.held = d.Name
		}
		planned.volume = declaredVolume(p.def, held, held.Pool)
		if item := TrashOf(p.r, api.KindVolume, p.b.Tenant, held.VolumeID); item != nil && len(p.def.Volumes) == 0 {
			planned.volume = successor(*item.Volume, held.SizeBytes, held.Pool) // it has the settings that an older backup lacks
		}
		disks = append(disks, planned)
	}
	return disks
}

// withCurrentDisks pairs the disks of the backup with those of the replaced VM, by volume and then by name. The current
// names and forms count, because the VM's file has them.
func (p *restorePlanner) withCurrentDisks(disks []plannedDisk) []plannedDisk {
	rest := slices.Clone(p.replaced.Disks)
	volumeOf := func(d api.Disk) *api.Volume { return Volumes.Get(p.r, api.Key(p.b.Tenant, d.Volume)) }
	for _, byName := range []bool{false, true} {
		for i := range disks {
			d := &disks[i]
			at := slices.IndexFunc(rest, func(now api.Disk) bool {
				return lineage(volumeOf(now)) == d.volume.RestoredFrom || byName && now.Name == d.Name
			})
			if d.current == nil && at >= 0 {
				d.pair(rest[at], volumeOf(rest[at]))
				rest = slices.Delete(rest, at, at+1)
			}
		}
	}
	disks = slices.DeleteFunc(disks, func(d plannedDisk) bool { return d.current == nil && d.held == "" })
	for i, d := range disks {
		if d.current != nil {
			continue
		}
		if slices.ContainsFunc(p.replaced.Disks, func(now api.Disk) bool { return now.Name == d.Name }) {
			disks[i].Name = fmt.Sprintf("%.32s-restored", d.Name)
		}
		p.warn("disk %s is added to vm %s; add it to the VM's file too, or the next apply removes it",
			disks[i].Name, p.replaced.Name)
	}
	for _, now := range rest {
		added := plannedDisk{Disk: now}
		added.BootOrder = 0 // the backup's devices may use its number
		added.pair(now, volumeOf(now))
		added.volume.SizeBytes = max(added.volume.SizeBytes, volumeBytes(p.r, added.current))
		disks = append(disks, added)
	}
	return disks
}

func (d *plannedDisk) pair(now api.Disk, v *api.Volume) {
	d.Name = now.Name
	d.ExcludeFromBackup = now.ExcludeFromBackup
	describeAs(&d.Disk, now)
	d.current = v
	d.volume = successor(*v, d.volume.SizeBytes, v.Pool)
}

// planVolume gives a disk a new volume, unless the backup has no data of it and its own is still there.
func (p *restorePlanner) planVolume(vm *api.VM, d *plannedDisk) *api.Error {
	if d.current == nil {
		p.claimName(vm, d)
	}
	if d.held == "" && d.current != nil && !volumeUnreadable(p.r, d.current) {
		p.note("disk %s keeps its current data, because the backup does not hold it", d.Name)
		return nil
	}
	v := successor(d.volume, 0, p.pool(&api.BackupDisk{Name: d.Name, Pool: d.volume.Pool}))
	if err := checkLivePool(p.r, v.Pool); err != nil && p.args.Live && d.held != "" {
		return err
	}
	if node := v.DeclaredNode; p.mayPin(vm, node) && Pools.Get(p.r, v.Pool) != nil && Pools.Get(p.r, v.Pool).On(node) {
		v.Node = node
	}
	fromImage := d.held == "" && d.current != nil && (d.clone || StartsFromImage(p.r, d.current))
	if fromImage {
		v.SizeBytes = max(v.SizeBytes, plannedBytes(p.r, d.current))
		origin := "image " + v.Image
		if d.clone {
			origin = "its source " + cmp.Or(v.Snapshot, v.Source)
		}
		p.warn("vm %s: disk %s starts again from %s, because the backup does not hold it", vm.Name, d.Name, origin)
	} else if d.held == "" {
		p.warn("vm %s: disk %s is blank, because the backup does not hold it", vm.Name, d.Name)
	}
	d.Volume = v.Name
	planned := RestoredVolume{Volume: v, Own: v.OwnerVM != "", Disk: d.held, FromImage: fromImage}
	if d.current != nil {
		planned.Replaces = d.current.ID
		planned.KeepAs = p.dispose(d)
	}
	p.form.Volumes = append(p.form.Volumes, planned)
	return nil
}

// mayPin reports whether the restored VM can use a volume on that node.
func (p *restorePlanner) mayPin(vm *api.VM, node string) bool {
	owner := cmp.Or(Instances.Get(p.r, vm.ID), &api.Instance{}).Owner
	return !p.copy && nodeIsLive(p.r, node) && cmp.Or(owner, vm.Placement.Node, node) == node
}

// claimName names the volume of a disk that the VM does not have now. A separate volume keeps its name, and replaces an
// unused one that has it. If another VM needs that name, the disk gets a volume of its own.
func (p *restorePlanner) claimName(vm *api.VM, d *plannedDisk) {
	v := &d.volume
	if v.OwnerVM == "" {
		key := api.Key(vm.Tenant, v.Name)
		d.Volume = v.Name
		if !p.copy && first(VMs.By(p.r, "volume", key)) == nil {
			d.current = Volumes.Get(p.r, key)
			if d.current != nil {
				p.inherit(d)
			}
			return
		}
		if !p.test && Volumes.Get(p.r, key) == nil && VMOfBackup(p.r, p.b) == nil {
			v.Labels = unmanaged(v.Labels)
			return
		}
		p.note("disk %s is restored to volume %s-%s, and volume %s is left alone", d.Name, vm.Name, d.Name, v.Name)
		describeAs(&d.Disk, api.Disk{Pool: v.Pool, SizeBytes: v.SizeBytes})
		*v = api.Volume{Tenant: vm.Tenant, OwnerVM: p.b.VMID, Pool: v.Pool, SizeBytes: v.SizeBytes, Format: v.Format}
	}
	v.Name = vm.Name + "-" + d.Name
	if p.copy {
		v.RestoredFrom = ""
		v.Protected = false
		v.Labels = unmanaged(v.Labels)
	}
}

// inherit gives a separate volume the current settings of the one with its name, and keeps the identity of its data.
func (p *restorePlanner) inherit(d *plannedDisk) {
	from := d.volume.RestoredFrom
	origin := d.volume.OriginSHA256
	d.volume = successor(*d.current, d.volume.SizeBytes, d.current.Pool)
	d.volume.OriginSHA256 = origin
	d.volume.RestoredFrom = from
}

// dispose says what becomes of a replaced volume. It returns a new name for one that must not be deleted.
func (p *restorePlanner) dispose(d *plannedDisk) (keepAs string) {
	old, config, why := d.current, settings(p.r), ""
	switch {
	case old.Protected || old.OwnerVM != "" && p.replaced != nil && p.replaced.Protected:
		why = "it is protected"
	case heldSnapshotOn(p.r, old) != nil:
		why = "its snapshots are held"
	case dependent(p.r, old) != nil:
		why = "a clone needs it"
	case d.held == "":
		why = "it is unreachable, and the backup does not hold it"
	case lineage(old) != d.volume.RestoredFrom && first(Replicas.By(p.r, "of_id", old.ID)) != nil:
		why = "it is not the volume that was backed up"
	case keptForItsReturn(p.r, old):
		why = "it has newer data if it ever returns"
	case VolumeRestores.Get(p.r, old.ID) != nil && (p.r.ClusterVersion() < VersionDiskRecovery || !mayHoldWrites(p.r, old)):
		p.note("the incomplete volume %s of an earlier restore is deleted", old.Name)
		return ""
	case p.replaced == nil && first(Replicas.By(p.r, "of_id", old.ID)) != nil: // no safety backup holds it
		why = "it may hold newer data than the backup"
	case config.TrashFor() > 0:
		p.note("the current volume %s goes to the trash", old.Name)
		return ""
	default:
		why = "the trash is turned off"
	}
	keepAs = asideName(p.r, old)
	p.note("the current volume %s is kept as %s, because %s", old.Name, keepAs, why)
	return keepAs
}

// asideName is a free name for a volume whose name a restored one takes.
func asideName(r Reader, v *api.Volume) string {
	const nameMax = 36
	base := v.Name
	if len(base) > nameMax {
		base = fmt.Sprintf("%s%.6s", base[:nameMax], v.ID)
	}
	name := base + "-before-restore"
	for n := 2; Volumes.Get(r, api.Key(v.Tenant, name)) != nil; n++ {
		name = fmt.Sprintf("%s-before-restore-%d", base, n)
	}
	return name
}

// renameVolume gives a volume another name, and returns it.
func renameVolume(tx *Tx, v *api.Volume, name string) (api.Volume, *api.Error) {
	using := func(volume string) *api.VM {
		return &api.VM{Tenant: v.Tenant, Disks: []api.Disk{{Volume: volume}}}
	}
	if err := api.CheckName("volume", name); err != nil {
		return *v, err
	}
	lost := v.SetAside != nil && volumeUnreadable(tx, v) // whatever waits for it would block the recovery permanently
	if err := busy(tx, using(v.Name)); err != nil && !lost {
		return *v, err.On(api.KindVolume, keyOf(&v.Meta))
	}
	if err := renameVolumes(tx, using(v.Name), using(name)); err != nil {
		return *v, err
	}
	return *Volumes.Get(tx, api.Key(v.Tenant, name)), nil
}

// setAside keeps a volume under another name. It then belongs to no VM and no file.
func setAside(tx *Tx, v *api.Volume, name string) *api.Error {
	kept, err := renameVolume(tx, v, name)
	if err != nil {
		return err
	}
	kept.OwnerVM = ""
	kept.Labels = unmanaged(kept.Labels)
	Volumes.put(tx, kept)
	return nil
}

// restoreDeclared is backup.restore for a VM with a form.
func restoreDeclared(tx *Tx, b *api.Backup, in BackupRestore) *api.Error {
	vm := *in.VM
	key := keyOf(&vm.Meta)
	if now := VMs.base.revision(tx, key); now != vm.Modified {
		return VMs.base.conflict(key, now, vm.Modified)
	}
	have := VMs.Get(tx, key)
	if err := checkReplaceable(tx, have, in.Form); err != nil {
		return err.OnMissing(api.KindVM, key)
	}
	if err := leaveLostDisks(tx, have, in.Form); err != nil {
		return err
	}
	if vm.ID == "" {
		vm.ID = tx.NewID(api.KindVM, key)
	}
	if err := createFirewalls(tx, vm.Tenant, in.Form.Firewalls); err != nil {
		return err
	}
	hostState := b.HostState
	for _, planned := range in.Form.Volumes {
		old := diskBefore(tx, &vm, planned)
		v, err := replaceVolume(tx, &vm, planned)
		if err != nil {
			return err
		}
		if planned.Disk == "" {
			old.restartIn(tx, v, planned)
			continue
		}
		if held := b.Disk(planned.Disk); held == nil || v.SizeBytes < held.SizeBytes {
			return api.Invalid("disk", "%q needs a new, blank volume of its size", api.CleanText(planned.Disk, api.NameLengthMax))
		}
		if err := checkLivePool(tx, v.Pool); err != nil && in.Live {
			return err
		}
		readOnly := slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == v.Name && d.ReadOnly })
		VolumeRestores.put(tx, api.VolumeRestore{Name: v.ID, Backup: in.Backup, Disk: planned.Disk, HostState: hostState,
			Live: in.Live && !readOnly, Salvage: in.Salvage}) // QEMU may not write to a read-only disk, so that is filled first
		hostState = false
		old.restoreIn(tx, v, b, planned.Disk)
	}
	yieldAddresses(tx, &vm)
	if lost := lostAddress(in.VM.NICs, vm.NICs); lost != "" && !in.NewAddresses && tx.ClusterVersion() >= Version7 {
		return addressTaken(key, lost, nil).Do("free that address, or add --new-addresses").
			Unless("new_addresses", "free that address, or allow new addresses")
	}
	if err := putRestoredVM(tx, vm, have); err != nil {
		return err
	}
	restoreHardware(tx, b, &vm, in.Copy)
	if have == nil {
		inheritCeiling(tx, VMs.Get(tx, key), b.VMID)
	}
	return nil
}

// checkReplaceable refuses to replace the disks of a VM that may use them, or is protected. vm may be nil.
func checkReplaceable(tx *Tx, vm *api.VM, form *RestoreForm) *api.Error {
	if vm == nil {
		return nil
	}
	if err := disksAwaited(tx, vm); err != nil {
		return err
	}
	if AwaitsRestore(tx, vm) {
		return nil
	}
	if i := Instances.Get(tx, vm.ID); vm.On() || i != nil && i.Owner != "" && (i.State != api.InstanceStopped || i.Migration != nil) {
		return api.Errorf(api.CodeConflict, "is not stopped").Do("stop it first: debvisor vm stop %s", vm.Name)
	}
	if vm.Protected && slices.ContainsFunc(form.Volumes, func(v RestoredVolume) bool { return v.Own && v.Replaces != "" }) {
		return protectedError(api.KindVM, &vm.Meta)
	}
	return disksComplete(tx, vm, nil)
}

// createFirewalls creates those that are still missing. They may name each other.
func createFirewalls(tx *Tx, tenant string, firewalls []api.Firewall) *api.Error {
	var created []api.Firewall
	for _, f := range firewalls {
		if err := api.CheckName("firewalls", f.Name); err != nil {
			return err
		}
		f.Meta = api.Meta{Tenant: tenant, Name: f.Name, Labels: f.Labels}
		if Firewalls.Get(tx, keyOf(&f.Meta)) == nil {
			f.Meta = Firewalls.put(tx, api.Firewall{Meta: f.Meta}).Meta
			created = append(created, f)
		}
	}
	for _, f := range created {
		if _, err := Firewalls.applyPut(tx, f); err != nil {
			return err
		}
	}
	return nil
}

func replaceVolume(tx *Tx, vm *api.VM, planned RestoredVolume) (*api.Volume, *api.Error) {
	v := planned.Volume
	v.Tenant = vm.Tenant
	v.OwnerVM = ""
	if planned.Own {
		v.OwnerVM = vm.ID
	}
	if old := Volumes.Get(tx, keyOf(&v.Meta)); old != nil {
		if err := retireVolume(tx, vm, old, planned); err != nil {
			return nil, err.OnMissing(api.KindVolume, keyOf(&v.Meta))
		}
	}
	if planned.FromImage {
		return createFromImage(tx, v)
	}
	return createRestored(tx, v)
}

// retireVolume frees the name of a volume that a restored one replaces.
func retireVolume(tx *Tx, vm *api.VM, old *api.Volume, planned RestoredVolume) *api.Error {
	key := keyOf(&old.Meta)
	if user := first(VMs.By(tx, "volume", key)); old.ID != planned.Replaces || user != nil && user.ID != vm.ID {
		return nameTaken(api.KindVolume, old.Tenant, old.Name).Do("restore the VM under another name with --name").
			Unless("name", "restore the VM under another name")
	}
	if t := movedBy(tx, key); t != nil {
		return api.Errorf(api.CodeConflict, "is being moved, by task %s", t.Name).Do("wait for it, or cancel it")
	}
	old = markReplaced(tx, vm, old)
	if planned.KeepAs != "" {
		return setAside(tx, old, planned.KeepAs)
	}
	tx.dropping = vm.ID
	_, err := Volumes.base.applyDelete(tx, Deletion{Tenant: old.Tenant, Name: old.Name, Modified: old.Modified})
	tx.dropping = ""
	return err
}
