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

// NeedsNode reports whether a VM has to be placed: to run, or for a backup or restore of its disks.
func NeedsNode(r Reader, vm *api.VM) bool {
	if vm.On() || Restoring(r, vm) || first(Transfers.By(r, "open", vm.ID)) != nil {
		return true
	}
	for b := range Backups.By(r, "vm_id", vm.ID) {
		if b.State == api.BackupCreating && b.CopyOf == "" {
			return true
		}
	}
	return false
}

// suspendBackups follows a cluster restore. Stores become read-only, because the original cluster may still write to them
// or have changed their keys. Volumes are no longer filled, because a guest may have used them since.
func suspendBackups(tx *Tx) {
	for _, row := range slices.Collect(BackupStoreStates.All(tx)) {
		state := *row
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
	Backup string      `json:"backup"`          // key
	VM     *api.VM     `json:"vm,omitzero"`     // as in vm.put; its disks have the names of the backup's
	Volume *api.Volume `json:"volume,omitzero"` // or one new volume
	Disk   string      `json:"disk,omitzero"`   // for that volume
	Live   bool        `json:"live,omitzero"`

	Salvage bool `json:"salvage,omitzero" since:"3"`
}

// PlanRestore turns a request into the objects to create. notes says what differs from the backup.
func PlanRestore(r Reader, key string, args api.RestoreBackupArgs) (plan BackupRestore, notes []string, err *api.Error) {
	b, err := readyBackup(r, key)
	if err != nil {
		return plan, nil, err
	}
	if b.Damage != "" {
		notes = append(notes, api.PlanWarning+"the backup is damaged: "+b.Damage)
	}
	p := restorePlanner{r: r, b: b, args: args, notes: notes}
	plan = BackupRestore{Backup: key, Disk: args.Disk, Live: args.Live, Salvage: args.Salvage}
	if args.Disk != "" {
		plan.Volume, err = p.volume()
	} else {
		plan.VM, err = p.vm()
	}
	return plan, p.notes, err
}

type restorePlanner struct {
	r     Reader
	b     *api.Backup
	args  api.RestoreBackupArgs
	notes []string
}

func (p *restorePlanner) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (p *restorePlanner) pool(d *api.BackupDisk) string {
	if p.args.Pool == "" && Pools.Get(p.r, d.Pool) == nil {
		p.note("disk %s goes to pool %s, because pool %s does not exist", d.Name, DefaultPool, d.Pool)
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
	v := &api.Volume{Meta: api.Meta{Tenant: p.b.Tenant, Name: cmp.Or(p.args.Name, p.b.VM+"-"+d.Name+"-restored"), Labels: labels},
		Pool: p.pool(d), SizeBytes: max(d.SizeBytes, api.VolumeSizeMin), Node: p.args.Node}
	pool, beside := Pools.Get(p.r, v.Pool), Instances.Get(p.r, p.b.VMID)
	for n := range Nodes.All(p.r) { // beside the VM, so that the volume can be attached to it
		if p.args.Node == "" && n.Lease == api.NodeLive && !n.Witness && (pool == nil || pool.On(n.Name)) &&
			(v.Node == "" || beside != nil && beside.Owner == n.Name) {
			v.Node = n.Name
		}
	}
	return v, nil
}

func (p *restorePlanner) vm() (*api.VM, *api.Error) {
	vm := BackupDefinitions.Get(p.r, p.b.Definition).VM
	vm.Name, vm.Power = cmp.Or(p.args.Name, vm.Name), api.PowerOff
	if p.args.Start || p.args.Live {
		vm.Power = api.PowerOn
	}
	have := VMs.Get(p.r, api.Key(vm.Tenant, vm.Name))
	switch taken := first(VMs.By(p.r, "id_of", vm.ID)) != nil || Instances.Get(p.r, vm.ID) != nil; {
	case have != nil && !p.args.Replace:
		return nil, nameTaken(api.KindVM, vm.Tenant, vm.Name).Do("restore to a new VM with --name, or replace its disks with --replace")
	case have != nil:
		if vm.ID, vm.Modified = have.ID, have.Modified; p.b.HostState {
			p.note("the UEFI variables and TPM state of vm %s are replaced too, and do not go to the trash", vm.Name)
		}
	case taken || vm.Name != p.b.VM || first(Trash.By(p.r, "of_id", vm.ID)) != nil:
		vm.ID = ""
	}
	if vm.Name != p.b.VM { // no file declares the copy, so the next apply --prune would delete it
		vm.Labels = maps.Clone(vm.Labels)
		delete(vm.Labels, api.ManagedLabel)
	}
	vm.Disks, vm.CDROMs = slices.Clone(vm.Disks), slices.Clone(vm.CDROMs)
	for i := range vm.Disks {
		d, was := &vm.Disks[i], p.b.Disk(vm.Disks[i].Name)
		d.Volume, d.Image, d.Source, d.Clone, d.Snapshot = "", "", "", "", ""
		d.Pool, d.SizeBytes = p.pool(was), max(was.SizeBytes, api.VolumeSizeMin)
		if err := checkLivePool(p.r, d.Pool); err != nil && p.args.Live {
			return nil, err
		}
	}
	for i, c := range vm.CDROMs {
		if c.Image != "" && ImageFor(p.r, vm.Tenant, c.Image) == nil {
			p.note("drive %s is empty, because image %s does not exist", c.Name, c.Image)
			vm.CDROMs[i].Image = ""
		}
	}
	if node := vm.Placement.Node; p.args.Node != "" {
		vm.Placement.Node = p.args.Node
	} else if node != "" && Nodes.Get(p.r, node) == nil {
		p.note("the VM is no longer pinned to node %s, which does not exist", node)
		vm.Placement.Node = ""
	}
	for _, ref := range vm.SecretRefs() {
		at, stored := api.AsStoredSecret(ref.Secret)
		if stored && SecretStores.Get(p.r, at.Store) == nil || !stored && Secrets.Get(p.r, api.Key(vm.Tenant, ref.Secret)) == nil {
			p.note("cloud-init is omitted, because secret %s is not available", api.WrittenSecret(ref.Secret))
			vm.CloudInit = nil
		}
	}
	if vm.Devices = p.devices(&vm, have); have != nil && len(vm.Devices) > 0 && vm.Snapshots != nil && vm.Snapshots.Memory {
		p.note("the VM keeps its snapshot schedule, because memory cannot be saved with passthrough devices")
		vm.Snapshots = have.Snapshots
	}
	return &vm, p.interfaces(&vm)
}

// interfaces keeps MACs and addresses only for the VM that had them.
func (p *restorePlanner) interfaces(vm *api.VM) *api.Error {
	if vm.NICs = slices.Clone(vm.NICs); p.args.NoNetwork {
		vm.NICs = nil
	}
	original := first(VMs.By(p.r, "id_of", p.b.VMID))
	copied := vm.Name != p.b.VM && vm.ID != p.b.VMID || original != nil && original.ID != vm.ID
	for i := range vm.NICs {
		n := &vm.NICs[i]
		moved := p.args.Network != "" && p.args.Network != n.Network
		if n.Network = cmp.Or(p.args.Network, n.Network); Networks.Get(p.r, api.Key(vm.Tenant, n.Network)) == nil {
			return missing("network", api.KindNetwork, n.Network).Do("create it, or restore with --network or --no-network")
		}
		if copied {
			n.MAC = ""
		}
		if copied || moved {
			n.Addresses = nil
		}
	}
	if copied && len(vm.NICs) > 0 {
		p.note("the interfaces get new MACs and addresses, because this is a copy of vm %s", p.b.VM)
	}
	return nil
}

// RestoreBackup creates a VM or volume whose node then fills it from a backup. Replacing a VM overwrites no data: its
// own volumes are deleted as by any edit, so they go to the trash.
var RestoreBackup = effect("backup.restore", restoreBackup).forUsers().from(2)

func restoreBackup(tx *Tx, in BackupRestore) *api.Error {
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
		VolumeRestores.put(tx, api.VolumeRestore{Meta: api.Meta{Name: v.ID}, Backup: in.Backup, Disk: disk, HostState: hostState, Live: live,
			Salvage: in.Salvage})
		return nil
	}
	if in.VM == nil && in.Volume != nil && in.Volume.Tenant == b.Tenant {
		if _, err := Volumes.applyPut(tx, *in.Volume); err != nil {
			return err
		}
		return fill(in.Volume.Name, in.Disk, false, false)
	}
	if in.VM == nil || in.VM.Tenant != b.Tenant {
		return api.Invalid("vm", "must belong to the backup's tenant")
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
	if Instances.Get(tx, vm.ID) == nil { // the guest gets the virtual hardware that it had
		Instances.put(tx, api.Instance{Meta: api.Meta{Name: vm.ID, ID: vm.ID}, VM: api.Key(vm.Tenant, vm.Name), Gen: tx.Index,
			State: api.InstancePending, HardwareVersion: BackupDefinitions.Get(tx, b.Definition).HardwareVersion})
	}
	return nil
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
	vm.Modified = VMs.revision(tx, key)
	return nil
}

// RestoreTestVM is the key of the temporary VM of a restore test.
func RestoreTestVM(t *api.Task) string {
	return api.Key(t.Tenant, "restore-test-"+strings.TrimPrefix(t.Name[max(0, len(t.Name)-12):], "-"))
}

// submitRestoreTest restores the backup to a VM that can disturb nothing: it has no network, labels or schedules.
func submitRestoreTest(tx *Tx, t *api.Task) *api.Error {
	_, name := api.SplitKey(RestoreTestVM(t))
	plan, _, err := PlanRestore(tx, t.Object, api.RestoreBackupArgs{Name: name, NoNetwork: true, Start: true})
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
