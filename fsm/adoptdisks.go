package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// DiskAdoption is the body of vm.adopt_disks.
type DiskAdoption struct {
	Record       string `json:"record"`   // ID of the VM
	Revision     uint64 `json:"revision"` // of its record
	KeepRestored bool   `json:"keep_restored,omitzero"`

	VM        *api.VM        `json:"vm,omitzero"`        // the VM to bring back; nil: the state has it
	Firewalls []api.Firewall `json:"firewalls,omitzero"` // those of its firewalls that the state lacks
}

// PlanDiskAdoption prepares the adoption of an open record. The notes name the settings that a VM which is brought back loses.
func PlanDiskAdoption(r Reader, record *api.VMRecord, args api.AdoptDisksArgs) (DiskAdoption, []string) {
	in, notes := PreviewDiskAdoption(r, record, args)
	return in, noteLines(notes)
}

// PreviewDiskAdoption is PlanDiskAdoption with its notes as data.
func PreviewDiskAdoption(r Reader, record *api.VMRecord, args api.AdoptDisksArgs) (DiskAdoption, []api.Note) {
	in := DiskAdoption{Record: record.Name, Revision: record.Modified, KeepRestored: args.KeepRestored}
	if args.KeepRestored || RecordedVM(r, record) != nil {
		return in, nil
	}
	p := restorePlanner{r: r, def: &record.Definition, form: &RestoreForm{}}
	vm := p.recordedVM(record)
	taken := VMs.Get(r, keyOf(&vm.Meta)) != nil
	if taken {
		vm.Name = fmt.Sprintf("%.30s-%.8s", vm.Name, vm.ID)
	}
	vm.Name = cmp.Or(args.Name, vm.Name)
	if vm.Name != record.Definition.VM.Name {
		vm.Labels = unmanaged(vm.Labels)
	}
	if taken || record.Foreign || !Undone(r, record.Time) { // it may have been replaced, or deleted on purpose
		vm.Power = api.PowerOff
		p.note("vm %s is not started", vm.Name)
	}
	if taken {
		p.warn("another VM has the name %s, and is not changed; check which of the two is current, then stop and rename the other",
			record.Definition.VM.Name)
	}
	p.placement(&vm)
	p.images(&vm)
	for _, ref := range vm.SecretRefs() {
		at, stored := api.AsStoredSecret(ref.Secret)
		if stored && SecretStores.Get(r, at.Store) == nil || !stored && Secrets.Get(r, api.Key(vm.Tenant, ref.Secret)) == nil {
			p.omitSecret(&vm, ref.Secret)
		}
	}
	vm.Devices = usableDevices(r, &vm, p.note)
	dropUnavailable(r, &vm, "", p.note)
	vm.NICs = p.recordedNICs(&vm)
	in.VM = &vm
	in.Firewalls = p.form.Firewalls
	return in, p.details
}

// recordedVM takes the settings that a record lacks from the VM's newest backup.
func (p *restorePlanner) recordedVM(record *api.VMRecord) api.VM {
	vm := record.Definition.VM
	backups := BackupsOf(p.r, vm.Tenant, vm.ID)
	withFirmware := func(b *api.Backup) bool { return b.Good() && b.HostState }
	if firmwareMayBeLost(p.r, record) && FirmwareCopies.Get(p.r, FirmwareKey(&vm)) == nil && !slices.ContainsFunc(backups, withFirmware) {
		p.warn("no known backup has the UEFI variables and TPM state of vm %s; without them, its guest may ask for a recovery key", vm.Name)
	}
	if !record.Redacted {
		return vm
	}
	const settings = "cloud-init, kernel, SMBIOS and OVF settings"
	for _, b := range backups {
		if def := BackupDefinitions.Get(p.r, b.Definition); def != nil {
			p.note("vm %s gets its %s from backup %s", vm.Name, settings, b.Name)
			return record.Unredacted(&def.VM)
		}
	}
	p.warn("vm %s is not started, because its pool does not record its %s; attach its backup store first, or set them again",
		vm.Name, settings)
	vm.Power = api.PowerOff
	return vm
}

func firmwareMayBeLost(r Reader, record *api.VMRecord) bool {
	return record.Definition.VM.HostState() != "" && Nodes.Get(r, record.Owner) == nil
}

// recordedNICs omits the interfaces whose networks the state lacks.
func (p *restorePlanner) recordedNICs(vm *api.VM) (usable []api.NIC) {
	for _, n := range vm.NICs {
		network := Networks.Get(p.r, api.Key(vm.Tenant, n.Network))
		if network == nil {
			p.warn("interface %s is omitted, because network %s does not exist; create the network first to keep it",
				n.MAC, n.Network)
			continue
		}
		p.addresses(vm.Tenant, &n)
		p.firewalls(vm.Tenant, &n)
		limitVLANs(network, vm.Name, &n, p.note)
		usable = append(usable, n)
	}
	return usable
}

// AdoptDisks gives a VM the disks in its record, and sets its outdated ones aside. It brings back a VM that the state lacks or has
// in the trash. It deletes no data.
var AdoptDisks = effect("vm.adopt_disks", adoptDisks).forUsers().from(VersionDiskRecords)

func adoptDisks(tx *Tx, in DiskAdoption) *api.Error {
	record := OpenRecord(tx, in.Record)
	changed := api.Errorf(api.CodeConflict, "the VM or its record has changed").Do("run the command again")
	if record == nil || record.Modified != in.Revision {
		return changed
	}
	settleRecord(tx, record)
	if in.KeepRestored {
		return nil
	}
	have := RecordedVM(tx, record)
	if (have == nil) == (in.VM == nil) {
		return changed
	}
	vm := *cmp.Or(have, in.VM)
	vm.ID = record.Name
	vm.Tenant = record.Definition.VM.Tenant
	if err := releaseInstance(tx, &vm, record.Modified); err != nil {
		return err
	}
	if err := createRecordedPools(tx, record); err != nil {
		return err
	}
	if have != nil {
		leaveOutdatedDisks(tx, have, record)
	}
	vm.Disks = slices.Clone(record.Definition.VM.Disks)
	for i := range vm.Disks {
		if err := adoptDisk(tx, &vm, record, i); err != nil {
			return err
		}
	}
	trimScans(tx)
	if node := DiskNode(tx, &vm); vm.Placement.Node != "" && node != "" && node != vm.Placement.Node {
		vm.Placement.Node = ""
	}
	if have == nil {
		return bringBack(tx, vm, record, in.Firewalls)
	}
	if err := validateDefinition(tx, &vm); err != nil {
		return api.AsError(err).OnMissing(api.KindVM, keyOf(&vm.Meta))
	}
	VMs.put(tx, vm)
	inheritHardware(tx, &vm, record.Definition.Hardware, macsOf(&vm))
	return nil
}

// releaseInstance takes a VM from its node, so that it is placed with its adopted disks. A node that was starting the VM must have
// reported after the index heldSince, from which it holds the VM back; 0: nothing holds it back.
func releaseInstance(tx *Tx, vm *api.VM, heldSince uint64) *api.Error {
	i := Instances.Get(tx, vm.ID)
	if i == nil || i.Owner == "" {
		return disksAwaited(tx, vm)
	}
	if err := checkHostReachable(tx, vm); err != nil {
		return err
	}
	idle := i.State == api.InstanceStopped || i.State == api.InstanceFailed || heldSince != 0 && i.Modified > heldSince
	if !idle || i.Executing() || i.Migration != nil {
		return vmConflict(vm, "is %s on node %s", i.State, i.Owner).Do("stop it first: debvisor vm stop %s", vm.Name)
	}
	if err := presumeGuestWrites(tx, vm, i); err != nil {
		return err
	}
	released := ownerless(*i, "its disks were adopted")
	if !vm.On() {
		released.State = api.InstanceStopped
	}
	Instances.put(tx, released)
	return nil
}

// createRecordedPools declares the pools again that were created after the restored state.
func createRecordedPools(tx *Tx, record *api.VMRecord) *api.Error {
	for _, pool := range record.Pools {
		if Pools.Get(tx, pool.Name) != nil {
			continue
		}
		pool.Meta = declaredMeta(pool.Meta)
		if _, err := Pools.applyPut(tx, pool); err != nil {
			return err
		}
	}
	return nil
}

// leaveOutdatedDisks sets aside the volumes that the record lacks, and ends the standby or former copy that the VM had moved to.
func leaveOutdatedDisks(tx *Tx, vm *api.VM, record *api.VMRecord) {
	recorded := func(d api.StandbyDisk) bool { return record.Nodes[d.Volume] != "" }
	if _, s, err := editLocalStandby(tx, vm.ID); err == nil && slices.ContainsFunc(s.Disks, recorded) {
		s.Disks = slices.DeleteFunc(s.Disks, recorded)
		s.Unconfirmed = true // keeps its other volumes
		emptyStandby(tx, VMOfStandby(tx, s), s)
		s.Unconfirmed = false
		LocalStandbys.put(tx, *s)
	}
	for _, row := range slices.Collect(FormerCopies.By(tx, "vm_id", vm.ID)) {
		if slices.ContainsFunc(row.Disks, recorded) {
			f := *row
			f.Disks = slices.DeleteFunc(slices.Clone(f.Disks), recorded)
			keepFormerVolumes(tx, &f)
		}
	}
	for _, d := range vm.Disks {
		v := Volumes.Get(tx, api.Key(vm.Tenant, d.Volume))
		successor := slices.IndexFunc(record.Definition.Volumes, func(other api.Volume) bool { return other.Name == v.Name })
		if record.Nodes[v.ID] != "" || v.OwnerVM == "" && successor < 0 {
			continue
		}
		form := *v
		form.Name = freeVolumeName(tx, v.Tenant, fmt.Sprintf("%.50s-outdated", v.Name))
		form.OwnerVM = ""
		form.Labels = unmanaged(v.Labels)
		form.SetAside = &api.VolumeSetAside{VMID: vm.ID, VM: vm.Name, Disk: d.Name, Origin: api.SetAsideAdoption, Time: v.ModifiedAt}
		if successor >= 0 { // the VM used it at least until then
			form.SetAside.Time = latest(v.ModifiedAt, record.Definition.Volumes[successor].CreatedAt)
		}
		reshapeVolume(tx, v, form)
	}
}

// adoptDisk gives the VM's disk at that position its recorded volume.
func adoptDisk(tx *Tx, vm *api.VM, record *api.VMRecord, position int) *api.Error {
	v := record.Definition.Volumes[position]
	disk := &vm.Disks[position]
	if v.OwnerVM != "" {
		v.OwnerVM = vm.ID
		v.Name = vm.Name + "-" + disk.Name
	}
	have := first(Volumes.By(tx, "id_of", v.ID))
	if have != nil {
		if other := first(VMs.By(tx, "volume", keyOf(&have.Meta))); other != nil && other.ID != vm.ID {
			return vmConflict(vm, "had volume %s, which the restored state gives to %s", have.Name, nameFor(vm, other)).
				Do("adopt the disks of that VM first, or detach the volume from it").Naming(api.KindVM, namedKey(vm.Tenant, &other.Meta))
		}
	}
	if have == nil || have.Name != v.Name {
		v.Name = freeVolumeName(tx, v.Tenant, v.Name)
	}
	found := foundDisk(tx, record, &v)
	stored := standbyReplica(tx, &v)
	stays := stored != nil && filled(tx, &v, stored) && stored.Pool == v.Pool && !migratedSince(tx, &v, record)
	adopted, err := putAdopted(tx, v)
	if err != nil {
		return err
	}
	disk.Volume = adopted.Name
	VolumeRestores.delete(tx, v.ID) // nodes record only complete volumes
	switch {
	case stays:
	case found != nil:
		placeAdopted(tx, adopted, found.Node, found)
	default:
		placeAdopted(tx, adopted, record.Nodes[v.ID], nil)
	}
	return nil
}

// foundDisk is the unknown volume that holds a recorded disk; nil: no node has reported it. A node may have joined under a new
// name, but a copy on another former node is left over from a migration.
func foundDisk(r Reader, record *api.VMRecord, v *api.Volume) *api.UnknownVolume {
	for _, found := range UnknownWithID(r, v.ID) {
		lost := &api.Replica{Kind: api.KindVolume, State: api.ReplicaLost, OfID: v.ID, Pool: v.Pool, Node: record.Nodes[v.ID]}
		if found.Pool == v.Pool && MayReclaim(r, lost, found.Node) {
			return &found
		}
	}
	return nil
}

// bringBack creates the VM of a record, whose volumes are adopted already.
func bringBack(tx *Tx, vm api.VM, record *api.VMRecord, firewalls []api.Firewall) *api.Error {
	owner := Nodes.Get(tx, record.Owner)
	if owner != nil && owner.Lease != api.NodeLive && len(LocalVolumes(tx, &vm)) < len(vm.Disks) {
		return vmConflict(&vm, "may still be running on node %s, which is unreachable", owner.Name).
			Do("start that node, or power it off and remove it from the cluster")
	}
	if VMs.Get(tx, keyOf(&vm.Meta)) != nil {
		return nameTaken(api.KindVM, vm.Tenant, vm.Name).Do("choose another name with --as").Unless("name", "choose another name")
	}
	if err := createFirewalls(tx, vm.Tenant, firewalls); err != nil {
		return err
	}
	vm.Modified = 0
	yieldAddresses(tx, &vm)
	tx.reviving = true
	_, err := VMs.applyPut(tx, vm)
	tx.reviving = false
	if err != nil {
		return err
	}
	if item := TrashOf(tx, api.KindVM, vm.Tenant, vm.ID); item != nil {
		dropVMItem(tx, item)
		restoreSnapshots(tx, item, &vm, slices.Sorted(maps.Keys(record.Nodes)))
	}
	if firmwareMayBeLost(tx, record) {
		consultBackups(tx, FirmwareKey(&vm), api.FirmwareBackupsRequired)
	}
	if Instances.Get(tx, vm.ID) != nil {
		return nil
	}
	former := &api.TrashItem{HardwareVersion: &record.Definition.HardwareVersion, Hardware: record.Definition.Hardware}
	if vm.HostState() != "" && len(LocalVolumes(tx, &vm)) == 0 { // no disk leads it to the node with its firmware state
		former.Node = record.Owner
	}
	return placeRestored(tx, former, &vm)
}
