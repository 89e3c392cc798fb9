package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// VolumeRestores is the table of api.VolumeRestore. The replica of such a volume becomes ready once it is filled, so
// everything that waits for a new volume waits for a restore too. A live restore is the exception: see RestoresLive.
var VolumeRestores = table[api.VolumeRestore]("volume_restore", since[api.VolumeRestore](2),
	indexed("backup", func(v *api.VolumeRestore) []string { return including(nameOrNone(v.Since), v.Backup) }))

// Restoring reports whether a disk of the VM is still to be filled from a backup.
func Restoring(r Reader, vm *api.VM) bool {
	return VolumeRestores.Len(r) > 0 && slices.ContainsFunc(vm.Disks, func(d api.Disk) bool {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		return v != nil && VolumeRestores.Get(r, v.ID) != nil
	})
}

// OwnDiskUnfilled reports whether a deleted VM could not return from the trash, which keeps no disk that is still to be filled.
func OwnDiskUnfilled(r Reader, vm *api.VM) bool {
	return r.ClusterVersion() >= Version7 && slices.ContainsFunc(diskVolumes(r, vm), func(v *api.Volume) bool {
		return v != nil && v.OwnerVM == vm.ID && VolumeRestores.Get(r, v.ID) != nil
	})
}

// HeldForRestore reports whether an item is a former disk of a VM that has lost a disk, or whose restore is not complete.
// It may be the only good copy, so it neither expires nor makes room in a full pool.
func HeldForRestore(r Reader, item *api.TrashItem) bool {
	if heldForRecovery(r, item) {
		return true
	}
	if item.Volume == nil || item.With != "" || VolumeRestores.Len(r) == 0 {
		return false
	}
	vms := slices.Collect(VMs.By(r, "volume", api.Key(item.Tenant, item.Of))) // cluster version 2 records no lineage
	for v := range Volumes.By(r, "restored_from", lineage(item.Volume)) {
		vms = slices.AppendSeq(vms, VMs.By(r, "volume", keyOf(&v.Meta)))
	}
	return slices.ContainsFunc(vms, func(vm *api.VM) bool { return vm.Created <= item.Created && Restoring(r, vm) })
}

// ReplacedVolume is the newest item in the trash that a restored volume took the place of; nil: there is none.
func ReplacedVolume(r Reader, v *api.Volume) (newest *api.TrashItem) {
	for item := range Trash.Prefix(r, v.Tenant+"/") {
		if item.Volume == nil || newest != nil && newest.Created > item.Created {
			continue
		}
		if aside := item.Volume.SetAside; aside != nil && aside.Origin != api.SetAsideRestore {
			continue
		}
		if lineage(item.Volume) == v.RestoredFrom || item.Of == v.Name && item.Created == v.Created {
			newest = item
		}
	}
	return newest
}

// NeedsNode reports whether a VM has to be placed: to run, for a backup, restore, import or standby of its disks, or for its snapshots.
func NeedsNode(r Reader, vm *api.VM) bool {
	if vm.On() || vm.Standby != nil || Restoring(r, vm) || Importing(r, vm) || first(Transfers.By(r, "open", vm.ID)) != nil {
		return true
	}
	for b := range Backups.By(r, "vm_id", vm.ID) {
		if b.State == api.BackupCreating && b.CopyOf == "" {
			return true
		}
	}
	return snapshotsNeedNode(r, vm) || waitsWithData(r, vm)
}

// snapshotsNeedNode is true for a stopped VM that is back from the trash or another region, and could not be rolled back without
// a node. One that has lost its node waits for it, because that node may keep its state.
func snapshotsNeedNode(r Reader, vm *api.VM) bool {
	if first(Snapshots.By(r, "vm_id", vm.ID)) == nil || vm.HostState() != "" || SnapshotsBesideDisks(r, vm) {
		return false
	}
	i := Instances.Get(r, vm.ID)
	return (i == nil || i.Recovery == nil) && UnreachableDisk(r, vm) == ""
}

// suspendBackups follows a cluster restore. Stores become read-only, because the original cluster may still write to them
// or have changed their keys. Volumes are no longer filled, because a guest may have used them since.
func suspendBackups(tx *Tx) {
	for _, row := range slices.Collect(BackupStoreStates.All(tx)) {
		state := *row
		state.Unlisted = state.Unlisted || state.Writable() && tx.ClusterVersion() >= VersionDiskRecovery
		state.Epoch = 0
		BackupStoreStates.put(tx, state)
	}
	for _, row := range slices.Collect(VolumeRestores.All(tx)) {
		stale := *row
		stale.Stale = true
		VolumeRestores.put(tx, stale)
	}
}

// BackupRestore is the body of backup.restore. PlanRestore computes it.
type BackupRestore struct {
	Backup string      `json:"backup"`          // key; empty: each volume of the form has its own source
	VM     *api.VM     `json:"vm,omitzero"`     // as in vm.put; its disks have the names of the backup's
	Volume *api.Volume `json:"volume,omitzero"` // or one new volume
	Disk   string      `json:"disk,omitzero"`   // for that volume
	Live   bool        `json:"live,omitzero"`

	Salvage bool         `json:"salvage,omitzero" since:"3"`
	Form    *RestoreForm `json:"form,omitzero" since:"3"` // the VM's disks then name their volumes

	Copy bool `json:"copy,omitzero" since:"6"` // the VM does not continue that of the backup, so it gets its own instance-id

	NewAddresses bool `json:"new_addresses,omitzero" since:"7"` // as in VMRevert
}

// PlanRestore turns a request into the objects to create. notes says what differs from the backup.
func PlanRestore(r Reader, key string, args api.RestoreBackupArgs) (plan BackupRestore, notes []string, err *api.Error) {
	plan, details, err := PreviewRestore(r, key, args)
	return plan, noteLines(details), err
}

// PreviewRestore is PlanRestore with its notes as data.
func PreviewRestore(r Reader, key string, args api.RestoreBackupArgs) (BackupRestore, []api.Note, *api.Error) {
	return planRestore(r, key, args, false)
}

func noteLines(notes []api.Note) (lines []string) {
	for _, note := range notes {
		lines = append(lines, note.String())
	}
	return lines
}

// planRestore runs inside Apply for a test, so what it then returns must not change within a cluster version.
func planRestore(r Reader, key string, args api.RestoreBackupArgs, test bool) (plan BackupRestore, notes []api.Note, err *api.Error) {
	b, err := readyBackup(r, key)
	if err != nil {
		return plan, nil, err
	}
	p := restorePlanner{r: r, b: b, def: BackupDefinitions.Get(r, b.Definition), args: args, test: test}
	if b.Damage != "" {
		p.warn("the backup is damaged: %s", b.Damage)
	}
	if r.ClusterVersion() >= VersionDeclaredForm && args.Disk == "" {
		p.form = &RestoreForm{}
	}
	plan = BackupRestore{Backup: key, Disk: args.Disk, Live: args.Live, Salvage: args.Salvage, Form: p.form}
	if args.Disk != "" {
		plan.Volume, err = p.volume()
	} else {
		plan.VM, err = p.vm()
		plan.Copy = p.copy && r.ClusterVersion() >= Version6
		plan.NewAddresses = args.NewAddresses && r.ClusterVersion() >= Version7
	}
	if err == nil && p.form != nil && p.replaced != nil && b.Damage != "" && !args.Salvage {
		err = api.Errorf(api.CodeConflict, "is damaged, so vm %s keeps its disks", p.replaced.Name).On(api.KindBackup, key).
			Do("choose another backup, or add --salvage to restore its intact blocks").
			Unless("salvage", "choose another backup, or salvage its intact blocks")
	}
	return plan, p.details, err
}

type restorePlanner struct {
	r       Reader
	b       *api.Backup
	args    api.RestoreBackupArgs
	def     *api.BackupDefinition
	test    bool
	details []api.Note

	form     *RestoreForm // nil before VersionDeclaredForm
	replaced *api.VM      // nil: the restore creates a VM
	copy     bool         // the result is another VM than that of the backup
}

func (p *restorePlanner) note(format string, args ...any) {
	p.details = append(p.details, api.Note{Severity: api.SeverityInfo, Code: "restore", Text: fmt.Sprintf(format, args...)})
}

func (p *restorePlanner) warn(format string, args ...any) {
	p.details = append(p.details, api.Note{Severity: api.SeverityWarning, Code: "restore", Text: fmt.Sprintf(format, args...)})
}

func (p *restorePlanner) pool(d *api.BackupDisk) string {
	if p.args.Pool == "" && Pools.Get(p.r, d.Pool) == nil {
		p.note("disk %s goes to pool %s, because pool %s does not exist", d.Name, DefaultPool, d.Pool)
		return DefaultPool
	}
	if p.args.Pool == "" && p.form != nil && d.Pool != DefaultPool &&
		!p.anyNode(func(n *api.Node) bool { return Pools.Get(p.r, d.Pool).On(n.Name) }) {
		p.note("disk %s goes to pool %s, because no reachable node has pool %s", d.Name, DefaultPool, d.Pool)
		return DefaultPool
	}
	if p.args.Pool == "" && d.Pool != DefaultPool && deadPoolReason(p.r, Pools.Get(p.r, d.Pool)) != "" {
		p.warn("disk %s goes to pool %s, because no node can use pool %s; you can choose another pool", d.Name, DefaultPool, d.Pool)
		return DefaultPool
	}
	return cmp.Or(p.args.Pool, d.Pool)
}

func (p *restorePlanner) volume() (*api.Volume, *api.Error) {
	d := p.b.Disk(p.args.Disk)
	if d == nil {
		return nil, api.Invalid("disk", "the backup has no disk %q", api.CleanText(p.args.Disk, api.NameLengthMax)).
			Do("see: debvisor backup show %s", p.b.Name)
	}
	if p.args.Replace || p.args.Start || p.args.Live {
		return nil, api.Invalid("disk", "is restored to a new volume; replace, start and live are for VMs")
	}
	labels := maps.Clone(p.b.Labels)
	delete(labels, api.ManagedLabel)
	v := &api.Volume{Tenant: p.b.Tenant, Name: cmp.Or(p.args.Name, p.b.VM+"-"+d.Name+"-restored"), Labels: labels,
		Pool: p.pool(d), SizeBytes: max(d.SizeBytes, api.VolumeSizeMin), Node: p.args.Node}
	pool, beside := Pools.Get(p.r, v.Pool), Instances.Get(p.r, p.b.VMID)
	for n := range Nodes.All(p.r) { // beside the VM, so that the volume can be attached to it
		if p.args.Node == "" && n.AcceptsWork() && !n.Witness && (pool == nil || pool.On(n.Name)) &&
			(v.Node == "" || beside != nil && beside.Owner == n.Name) {
			v.Node = n.Name
		}
	}
	return v, nil
}

// RestoreBackup creates a VM or volume whose node then fills it from a backup. Replacing a VM overwrites no data: its
// own volumes are deleted as by any edit, so they go to the trash.
var RestoreBackup = effect("backup.restore", restoreBackup).forUsers().from(2)

func restoreBackup(tx *Tx, in BackupRestore) *api.Error {
	tx.restoringBackup = true
	defer func() { tx.restoringBackup = false }()
	if tx.ClusterVersion() >= VersionDiskRecovery && in.Backup == "" && in.VM != nil && in.Form != nil {
		return recoverDisks(tx, in)
	}
	b, err := readyBackup(tx, in.Backup)
	if err != nil {
		return err
	}
	fill := func(volume, disk string, hostState, live bool) *api.Error {
		v, d := Volumes.Get(tx, api.Key(b.Tenant, volume)), b.Disk(disk)
		if v == nil || d == nil || v.Created != tx.Index || v.SizeBytes < d.SizeBytes || v.Image != "" || v.Source != "" {
			return api.Invalid("disk", "%q needs a new, blank volume of its size", api.CleanText(disk, api.NameLengthMax))
		}
		if err := checkLivePool(tx, v.Pool); err != nil && in.Live {
			return err
		}
		VolumeRestores.put(tx, api.VolumeRestore{Name: v.ID, Backup: in.Backup, Disk: disk, HostState: hostState, Live: live,
			Salvage: in.Salvage})
		return nil
	}
	if in.VM == nil && in.Volume != nil && in.Volume.Tenant == b.Tenant {
		if _, err := Volumes.applyPut(tx, *in.Volume); err != nil {
			return err
		}
		if err := fill(in.Volume.Name, in.Disk, false, false); err != nil {
			return err
		}
		replacedDisk{}.restoreIn(tx, Volumes.Get(tx, keyOf(&in.Volume.Meta)), b, in.Disk)
		return nil
	}
	if in.VM == nil || in.VM.Tenant != b.Tenant {
		return api.Invalid("vm", "must belong to the backup's tenant")
	}
	if in.Form != nil {
		return restoreDeclared(tx, b, in)
	}
	vm := *in.VM
	if err := detachForRestore(tx, &vm); err != nil {
		return err
	}
	yieldAddresses(tx, &vm)
	if _, err := VMs.applyPut(tx, vm); err != nil {
		return err
	}
	vm = *VMs.Get(tx, api.Key(vm.Tenant, vm.Name))
	for i, d := range vm.Disks {
		live := in.Live && !d.ReadOnly // QEMU may not write to a read-only disk, so that is filled first
		if err := fill(d.Volume, d.Name, i == 0 && b.HostState, live); err != nil {
			return err
		}
	}
	restoreHardware(tx, b, &vm, in.Copy)
	return nil
}

// restoreHardware gives a new guest the virtual hardware that it had.
func restoreHardware(tx *Tx, b *api.Backup, vm *api.VM, isCopy bool) {
	def := BackupDefinitions.Get(tx, b.Definition)
	if Instances.Get(tx, vm.ID) == nil {
		Instances.put(tx, api.Instance{Name: vm.ID, ID: vm.ID, VM: api.Key(vm.Tenant, vm.Name), Gen: tx.Index,
			State: api.InstancePending, HardwareVersion: def.HardwareVersion})
	}
	rewindHardware(tx, vm, def.Hardware, &def.VM)
	if isCopy {
		setSeedID(tx, vm, vm.ID)
		expectFirstBoot(tx, vm)
	} else {
		setSeedID(tx, vm, def.VM.SeedID(&api.Instance{Hardware: def.Hardware}))
	}
}

// detachForRestore removes the disks of the stopped VM that a restore replaces.
func detachForRestore(tx *Tx, vm *api.VM) *api.Error {
	key := api.Key(vm.Tenant, vm.Name)
	have := VMs.Get(tx, key)
	if have == nil || have.Modified != vm.Modified {
		return nil // the put creates it, or reports the conflict
	}
	if i := Instances.Get(tx, have.ID); have.On() || i != nil && i.Owner != "" && (i.State != api.InstanceStopped || i.Migration != nil) {
		return api.Errorf(api.CodeConflict, "is not stopped").On(api.KindVM, key).Do("stop it first: debvisor vm stop %s", vm.Name)
	}
	bare := *have
	bare.Disks = nil
	if _, err := VMs.applyPut(tx, bare); err != nil {
		return err
	}
	vm.Modified = VMs.base.revision(tx, key)
	return nil
}

// RestoreTestVM is the key of the temporary VM of a restore test.
func RestoreTestVM(t *api.Task) string {
	return api.Key(t.Tenant, "restore-test-"+strings.TrimPrefix(t.Name[max(0, len(t.Name)-12):], "-"))
}

// submitRestoreTest restores the backup to a VM that can disturb nothing: it has no network, labels or schedules.
func submitRestoreTest(tx *Tx, t *api.Task) *api.Error {
	_, name := api.SplitKey(RestoreTestVM(t))
	plan, _, err := planRestore(tx, t.Object, api.RestoreBackupArgs{Name: name, NoNetwork: true, Start: true}, true)
	if err != nil {
		return err
	}
	vm := plan.VM
	vm.Labels, vm.Description = map[string]string{api.LabelRestoreTest: t.Name}, "Temporary VM of the restore test of backup "+t.Object
	vm.HA, vm.Group, vm.Snapshots, vm.Protected, vm.Placement = "", "", nil, false, api.Placement{Nodes: vm.Placement.Nodes}
	return restoreBackup(tx, plan)
}

// FinishedTestVM is the temporary VM of a restore test that has ended; nil: it is gone, or is another VM by now.
func FinishedTestVM(r Reader, t *api.Task) *api.VM {
	vm := VMs.Get(r, RestoreTestVM(t))
	if t.Verb != api.TaskTestBackup || !t.Ended() || vm == nil || vm.Created != t.Created || vm.Labels[api.LabelRestoreTest] != t.Name {
		return nil
	}
	return vm
}

func endRestoreTest(tx *Tx, t *api.Task) {
	row := Backups.Get(tx, t.Object)
	if row == nil || t.State == api.TaskCancelled {
		return
	}
	b := *row
	b.Test = &api.RestoreTest{Time: tx.Time, Passed: t.State == api.TaskDone, Duration: tx.Time.Sub(t.CreatedAt), Detail: t.Step}
	if !b.Test.Passed {
		b.Test.Detail = taskFailure(t)
	}
	Backups.put(tx, b)
}
