package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// volumeUnreachable reports whether a volume is lost, or only on a node that is not live.
func volumeUnreachable(r Reader, v *api.Volume) bool {
	for stored := range Replicas.By(r, "of_id", v.ID) {
		if stored.Delete || stored.From != "" {
			continue
		}
		if stored.State == api.ReplicaLost || stored.Missing || !Pools.Get(r, v.Pool).SeenByAll() && !nodeIsLive(r, stored.Node) {
			return true
		}
	}
	return false
}

func nodeIsLive(r Reader, name string) bool {
	n := Nodes.Get(r, name)
	return n != nil && n.Lease == api.NodeLive
}

// UnreachableDisk names a disk of a VM that no live node can read; empty: it has none.
func UnreachableDisk(r Reader, vm *api.VM) string {
	for _, d := range vm.Disks {
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); v != nil && volumeUnreachable(r, v) {
			return d.Name
		}
	}
	return ""
}

// LostWithHost reports whether a VM runs nowhere, and cannot start because a disk is unreachable.
func LostWithHost(r Reader, vm *api.VM) bool {
	i := Instances.Get(r, vm.ID)
	return (i == nil || i.Owner == "") && UnreachableDisk(r, vm) != ""
}

// RestoreFailed reports whether a VM cannot have started, because its node has failed to fill a disk from a backup.
func RestoreFailed(r Reader, vm *api.VM) bool {
	for _, key := range volumesOf(vm) {
		v := Volumes.Get(r, key)
		if v == nil {
			continue
		}
		if row := VolumeRestores.Get(r, v.ID); row == nil || row.Live || row.Stale || row.Update { // a guest may have used these
			continue
		}
		for stored := range Replicas.By(r, "of_id", v.ID) {
			if stored.State == api.ReplicaFailed {
				return !guestMayRun(Instances.Get(r, vm.ID))
			}
		}
	}
	return false
}

// guestMayRun is true for a guest that was started before it got an unfilled disk.
func guestMayRun(i *api.Instance) bool {
	idle := []string{api.InstancePending, api.InstanceAssigned, api.InstanceStarting, api.InstanceStopped, api.InstanceFailed}
	return i != nil && (i.Migration != nil || !slices.Contains(idle, i.State))
}

// AwaitsRestore reports whether only a restore can bring a VM back. Such a VM can be replaced without being stopped.
func AwaitsRestore(r Reader, vm *api.VM) bool {
	return LostWithHost(r, vm) || RestoreFailed(r, vm) || r.ClusterVersion() >= VersionDiskRecovery && LostInLiveHost(r, vm)
}

// checkHostReachable refuses to replace a VM whose node could not fill the new disks, and may still run its guest.
func checkHostReachable(r Reader, vm *api.VM) *api.Error {
	i := Instances.Get(r, vm.ID)
	if i == nil || i.Owner == "" || nodeIsLive(r, i.Owner) {
		return nil
	}
	return vmConflict(vm, "is on node %s, which is unreachable", i.Owner).
		Do("start that node, or if it is powered off, run: %s", cmdline.New("node confirm-off %s", i.Owner))
}

func (p *restorePlanner) anyNode(fits func(*api.Node) bool) bool {
	for n := range Nodes.All(p.r) {
		if n.AcceptsWork() && !n.Witness && fits(n) {
			return true
		}
	}
	return false
}

func (p *restorePlanner) vm() (*api.VM, *api.Error) {
	vm := p.def.VM
	vm.Power = api.PowerOff
	if p.args.Start || p.args.Live {
		vm.Power = api.PowerOn
	}
	if err := p.identity(&vm); err != nil {
		return nil, err
	}
	p.firstBoot(&vm)
	p.placement(&vm)
	if err := p.hypervisor(&vm); err != nil {
		return nil, err
	}
	disks := p.declaredDisks
	if p.form == nil {
		disks = p.blankDisks
	}
	if err := disks(&vm); err != nil {
		return nil, err
	}
	p.images(&vm)
	for _, ref := range vm.SecretRefs() {
		at, stored := api.AsStoredSecret(ref.Secret)
		if stored && SecretStores.Get(p.r, at.Store) == nil || !stored && Secrets.Get(p.r, api.Key(vm.Tenant, ref.Secret)) == nil {
			p.omitSecret(&vm, ref.Secret)
		}
	}
	vm.Devices = p.devices(&vm, p.replaced)
	p.dedicated(&vm)
	return &vm, p.interfaces(&vm)
}

// firstBoot keeps cloud-init from running its commands again in a guest that gets another instance-id than it had.
func (p *restorePlanner) firstBoot(vm *api.VM) {
	if p.test && p.r.ClusterVersion() < Version7 {
		return
	}
	renewed := p.copy || vm.ID != p.def.VM.ID && p.r.ClusterVersion() < Version6
	original := VMOfBackup(p.r, p.b) // a backup does not record whether its guest has booted
	booted := original == nil || original.HasBooted(Instances.Get(p.r, original.ID))
	if vm.SkipFirstBoot(p.args.SkipFirstBoot, renewed && booted) {
		p.details = append(p.details, vm.FirstBootSkipped())
	}
	if text := vm.FirstBootWarning(); text != "" && renewed && booted {
		p.details = append(p.details, api.Note{Severity: api.SeverityWarning, Code: "first_boot", Text: text})
	}
}

// omitSecret removes the settings that need a missing secret.
func (p *restorePlanner) omitSecret(vm *api.VM, secret string) {
	if len(p.def.VM.OVFProperties) == 0 {
		p.note("cloud-init is omitted, because secret %s is not available", api.WrittenSecret(secret))
		vm.CloudInit = nil
		return
	}
	p.note("an OVF property is omitted, because secret %s is not available", api.WrittenSecret(secret))
	vm.OVFProperties = slices.DeleteFunc(slices.Clone(vm.OVFProperties), func(o api.OVFProperty) bool { return o.ValueSecret == secret })
}

// identity chooses the name and the ID of the restored VM, and the VM that it replaces.
func (p *restorePlanner) identity(vm *api.VM) *api.Error {
	original := VMOfBackup(p.r, p.b)
	if original != nil && p.args.Replace {
		vm.Name = original.Name
	}
	vm.Name = cmp.Or(p.args.Name, vm.Name)
	have := VMs.Get(p.r, keyOf(&vm.Meta))
	if have != nil {
		p.copy = original == nil || original.ID != have.ID
		return p.replace(vm, have)
	}
	p.copy = p.test || original != nil || vm.Name != p.b.VM && vm.Name != LastVMName(p.r, p.b)
	taken := first(VMs.By(p.r, "id_of", vm.ID)) != nil || Instances.Get(p.r, vm.ID) != nil || first(Trash.By(p.r, "of_id", vm.ID)) != nil
	if taken || p.copy && (!p.test || vm.Name != p.b.VM) {
		vm.ID = ""
	}
	if p.copy {
		vm.Labels = unmanaged(vm.Labels)
	}
	return nil
}

// unmanaged is for an object that no file declares, which the next apply --prune would delete otherwise.
func unmanaged(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	delete(labels, api.ManagedLabel)
	return labels
}

// replace plans the restore of an existing VM.
func (p *restorePlanner) replace(vm, have *api.VM) *api.Error {
	if !p.args.Replace {
		return nameTaken(api.KindVM, vm.Tenant, vm.Name).Do("restore to a new VM with --name, or replace its disks with --replace").
			Unless("replace", "restore to a VM with another name, or replace the disks of this one")
	}
	if p.copy && p.args.Name == "" {
		return vmConflict(have, "is not the VM of backup %s, which only had the same name", p.b.Name).
			Do("replace it anyway with --replace --name %s, or restore to a new VM with another --name", have.Name).
			Unless("name", "enter the VM's name to replace it anyway, or restore to a new VM")
	}
	p.replaced = have
	vm.ID = have.ID
	vm.Modified = have.Modified
	keepManagement(vm, have)
	if have.On() && AwaitsRestore(p.r, have) {
		vm.Power = api.PowerOn
	}
	if have.Name != p.b.VM && !p.copy {
		p.note("vm %s was named %s when the backup was taken", have.Name, p.b.VM)
	}
	if p.b.HostState {
		p.note("the UEFI variables and TPM state of vm %s are replaced too, and do not go to the trash", vm.Name)
	}
	return checkHostReachable(p.r, have)
}

// keepBackupSettings gives a former definition of a VM the current settings for backups.
func keepBackupSettings(former, current *api.VM) {
	former.Freeze = current.Freeze
	former.ExcludeFromBackup = current.ExcludeFromBackup
	former.Disks = slices.Clone(former.Disks)
	excluded := current.ExcludedDisks()
	for i, d := range former.Disks {
		former.Disks[i].ExcludeFromBackup = slices.Contains(excluded, d.Name)
	}
}

// placement drops the constraints that no node satisfies.
func (p *restorePlanner) placement(vm *api.VM) {
	place := &vm.Placement
	switch {
	case p.args.Node != "":
		place.Node = p.args.Node
	case place.Node != "" && !nodeIsLive(p.r, place.Node):
		p.note("the VM is no longer pinned to node %s, which is unreachable or does not exist", place.Node)
		place.Node = ""
	}
	if len(place.Nodes) > 0 && !p.test && !p.anyNode(func(n *api.Node) bool { return api.MatchLabels(n.Labels, place.Nodes) }) {
		p.note("the VM may run on any node, because no reachable node has the labels in placement.nodes")
		place.Nodes = nil
	}
}

// blankDisks describes every disk as a blank one of the VM's own, which is all that cluster version 2 can fill.
func (p *restorePlanner) blankDisks(vm *api.VM) *api.Error {
	vm.Disks = slices.Clone(vm.Disks)
	for i := range vm.Disks {
		d, was := &vm.Disks[i], p.b.Disk(vm.Disks[i].Name)
		if !p.copy && (d.Image != "" || d.Source != "" || declaredVolume(p.def, *was, was.Pool).OwnerVM == "") {
			p.warn("disk %s loses its image, source or separate volume in cluster version 2, so the VM's file is refused until you run: "+
				"debvisor upgrade activate", d.Name)
		}
		describeAs(d, api.Disk{Pool: p.pool(was), SizeBytes: max(was.SizeBytes, api.VolumeSizeMin)})
		if err := checkLivePool(p.r, d.Pool); err != nil && p.args.Live {
			return err
		}
	}
	return nil
}

// describeAs copies the fields that describe the volume of a disk.
func describeAs(d *api.Disk, from api.Disk) {
	d.Volume = from.Volume
	d.Pool = from.Pool
	d.SizeBytes = from.SizeBytes
	d.Image = from.Image
	d.Source = from.Source
	d.Clone = from.Clone
	d.Snapshot = from.Snapshot
}

// images omits the ISOs and kernels that do not exist.
func (p *restorePlanner) images(vm *api.VM) {
	vm.CDROMs = slices.Clone(vm.CDROMs)
	for i, c := range vm.CDROMs {
		if c.Image != "" && ImageFor(p.r, vm.Tenant, c.Image) == nil {
			p.note("drive %s is empty, because image %s does not exist", c.Name, c.Image)
			vm.CDROMs[i].Image = ""
		}
	}
	if vm.Boot == nil || p.test { // a test has to fail without the kernel
		return
	}
	for _, name := range []string{vm.Boot.Kernel, vm.Boot.Initrd} {
		if name != "" && ImageFor(p.r, vm.Tenant, name) == nil {
			p.warn("direct kernel boot is omitted, because image %s does not exist", name)
			vm.Boot = nil
		}
	}
}

// interfaces keeps MACs, addresses and the SMBIOS identity only for the VM that had them.
func (p *restorePlanner) interfaces(vm *api.VM) *api.Error {
	if vm.NICs = slices.Clone(vm.NICs); p.args.NoNetwork {
		vm.NICs = nil
	}
	original := VMOfBackup(p.r, p.b)
	copied := p.copy && (original != nil || vm.Name != p.b.VM)
	if copied && vm.SMBIOS != vm.SMBIOS.ForCopy() {
		vm.SMBIOS = vm.SMBIOS.ForCopy()
		p.note("the SMBIOS UUID and serial number are not restored, because this is a copy of vm %s", p.b.VM)
	}
	if seed := vm.CloudInit; copied && seed != nil && !p.test {
		vm.ForgetSeedIdentity()
		if vm.CloudInit.Network != seed.Network {
			p.note("the cloud-init network configuration is not restored, because it names a MAC or a static address of vm %s", p.b.VM)
		}
	}
	for i := range vm.NICs {
		n := &vm.NICs[i]
		moved := p.args.Network != "" && p.args.Network != n.Network
		if n.Network = cmp.Or(p.args.Network, n.Network); Networks.Get(p.r, api.Key(vm.Tenant, n.Network)) == nil {
			return missing("network", api.KindNetwork, n.Network).Do("create it, or restore with --network or --no-network").
				Unless("network", "create it, or restore with another network or none")
		}
		if copied {
			n.MAC = ""
		}
		if copied || moved {
			n.Addresses = nil
		}
		p.addresses(vm.Tenant, n)
		p.firewalls(vm.Tenant, n)
		limitVLANs(Networks.Get(p.r, api.Key(vm.Tenant, n.Network)), vm.Name, n, p.note)
	}
	if copied && len(vm.NICs) > 0 {
		p.note("the interfaces get new MACs and addresses, because this is a copy of vm %s", p.b.VM)
	}
	return nil
}

// addresses drops those that the network no longer has.
func (p *restorePlanner) addresses(tenant string, n *api.NIC) {
	network := Networks.Get(p.r, api.Key(tenant, n.Network))
	var usable []string
	for _, address := range n.Addresses {
		if checkAddress(network, address) == nil {
			usable = append(usable, address)
		} else {
			p.note("address %s is dropped, because network %s cannot assign it", address, n.Network)
		}
	}
	n.Addresses = usable
}

// firewalls plans the missing firewalls of an interface.
func (p *restorePlanner) firewalls(tenant string, n *api.NIC) {
	var usable []string
	for _, name := range n.Firewalls {
		if p.provideFirewall(tenant, name) {
			usable = append(usable, name)
			continue
		}
		n.Link = api.LinkDown
		p.warn("the interface on network %s is down, because firewall %s does not exist and is not in the backup; "+
			"create it and add it to the interface before you set the link up", n.Network, name)
	}
	n.Firewalls = usable
}

// provideFirewall reports whether a firewall exists, or can be created from the backup with those that it names.
func (p *restorePlanner) provideFirewall(tenant, name string) bool {
	named := func(f api.Firewall) bool { return f.Name == name }
	if Firewalls.Get(p.r, api.Key(tenant, name)) != nil {
		return true
	}
	i := slices.IndexFunc(p.def.Firewalls, named)
	if i < 0 || slices.ContainsFunc(p.form.Firewalls, named) {
		return i >= 0
	}
	f := p.def.Firewalls[i]
	if p.copy {
		f.Labels = unmanaged(f.Labels)
	}
	p.form.Firewalls = append(p.form.Firewalls, f)
	p.note("firewall %s is created from the backup", name)
	for _, key := range groupsOf(&f) {
		_, group := api.SplitKey(key)
		p.provideFirewall(tenant, group) // a definition has all of them or none
	}
	return true
}
