package fsm

import (
	"cmp"
	"fmt"

	"github.com/debvisor/debvisor/api"
)

// NodeRuns reports whether a node has the hypervisor of a VM.
func NodeRuns(r Reader, n *api.Node, vm *api.VM) bool {
	return r.ClusterVersion() < VersionHypervisors || n.Hypervisor.Runs(vm)
}

// AnyNodeRuns reports whether a live node has the hypervisor of a VM.
func AnyNodeRuns(r Reader, vm *api.VM) bool {
	for n := range Nodes.All(r) {
		if n.Lease == api.NodeLive && !n.Witness && n.Hypervisor.Driver != "" && NodeRuns(r, n, vm) {
			return true
		}
	}
	return false
}

// DefaultHypervisor is what a new VM without the setting gets: Xen if every node that runs VMs has it, else empty for KVM.
func DefaultHypervisor(r Reader) (hypervisor string) {
	if r.ClusterVersion() < VersionHypervisors {
		return ""
	}
	for n := range Nodes.All(r) {
		if n.Witness {
			continue
		}
		if n.Hypervisor.Type() == api.HypervisorKVM {
			return ""
		}
		hypervisor = n.Hypervisor.Type()
	}
	return hypervisor
}

// settleHypervisor records the default of a VM, and lets only a stopped VM change its hypervisor.
func settleHypervisor(tx *Tx, before, vm *api.VM) *api.Error {
	switch {
	case vm.Hypervisor != "":
		vm.DefaultHypervisor = ""
	case before != nil && before.Hypervisor == "":
		vm.DefaultHypervisor = before.DefaultHypervisor
	default:
		vm.DefaultHypervisor = cmp.Or(vm.DefaultHypervisor, DefaultHypervisor(tx))
	}
	if err := vm.CheckHypervisor(); err != nil {
		return api.AsError(err)
	}
	if err := checkXenFirmware(tx, before, vm); err != nil {
		return err
	}
	if before == nil || before.HypervisorType() == vm.HypervisorType() {
		return nil
	}
	if t := migrationOf(tx, before); t != nil {
		return api.Errorf(api.CodeConflict, "cannot change while the VM is being migrated").At("hypervisor").
			Do("wait, or run: debvisor task cancel %s", t.Name)
	}
	if !AnyNodeRuns(tx, vm) && AnyNodeRuns(tx, before) {
		return api.Errorf(api.CodeConflict, "cannot change to %s, because no reachable node can run the VM there", vm.HypervisorType()).
			At("hypervisor").Do("keep hypervisor %s, or add such a node first", before.HypervisorType())
	}
	if i := Instances.Get(tx, vm.ID); i == nil || !i.KeepsDisks() || tx.assumeStopped || GuestOff(tx, Runnable(tx, before)) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "can change from %s to %s only while the VM is stopped", before.HypervisorType(),
		vm.HypervisorType()).At("hypervisor").Do("run: debvisor vm stop %s", vm.Name)
}

// checkXenFirmware refuses a VM that newly asks for UEFI on Xen if the Xen nodes lack that firmware, which Debian does not ship.
func checkXenFirmware(r Reader, before, vm *api.VM) *api.Error {
	asks := func(vm *api.VM) bool {
		return vm != nil && vm.Firmware == "uefi" && vm.HypervisorType() == api.HypervisorXen
	}
	if !asks(vm) || asks(before) || !AnyNodeRuns(r, vm) {
		return nil
	}
	for n := range Nodes.All(r) {
		if NodeRuns(r, n, vm) && n.Hypervisor.UEFI {
			return nil
		}
	}
	return api.Invalid("firmware", "is uefi, but no Xen node has UEFI firmware").Do("use firmware bios, or hypervisor kvm")
}

// keepHypervisor gives a former definition of a VM the current hypervisor, on whose node the disks are.
func keepHypervisor(former, current *api.VM) {
	if former.HypervisorType() != current.HypervisorType() {
		former.XenMode = current.XenMode
		former.Placement = current.Placement
	}
	former.Hypervisor = current.Hypervisor
	former.DefaultHypervisor = current.DefaultHypervisor
}

func setHypervisor(vm *api.VM, hypervisor string) {
	if vm.HypervisorType() != hypervisor {
		vm.XenMode = ""
	}
	vm.Hypervisor = hypervisor
	vm.DefaultHypervisor = ""
}

// useAvailableHypervisor lets a recovered VM run on KVM if no live node has its own hypervisor.
func useAvailableHypervisor(r Reader, vm *api.VM, note func(string, ...any)) {
	if vm.HypervisorType() == api.HypervisorKVM || AnyNodeRuns(r, vm) || !AnyNodeRuns(r, &api.VM{}) {
		return
	}
	note("vm %s is recovered on KVM, because the target has no reachable %s node; its guest sees other devices", vm.Name,
		api.HypervisorTitle(vm.HypervisorType()))
	setHypervisor(vm, api.HypervisorKVM)
}

// noteDefaultHypervisor tells of a KVM guest that arrives in a region without KVM.
func noteDefaultHypervisor(r Reader, vm *api.VM, note func(string, ...any)) {
	if vm.Hypervisor == "" && vm.DefaultHypervisor == "" && DefaultHypervisor(r) == api.HypervisorXen {
		note("vm %s is recovered on Xen, because the target has no KVM node; its guest sees other devices, and it is replicated and "+
			"backed up while it runs only in an LVM-thin or ZFS pool", vm.Name)
	}
}

// testNodeFor is the node of a failover test, or for a VM with another hypervisor the first node that can run it.
func testNodeFor(r Reader, vm *api.VM, node string, note func(string, ...any)) string {
	if DefaultHypervisor(r) != "" || !lacksHypervisor(r, Nodes.Get(r, node), vm) {
		return node
	}
	for n := range Nodes.All(r) {
		if n.Lease == api.NodeLive && !n.Witness && !n.Unschedulable && NodeRuns(r, n, vm) {
			note("the clone of vm %s runs on %s, and reaches those on %s only over a network that spans nodes", vm.Name, n.Name, node)
			return n.Name
		}
	}
	return node
}

// checkAllocatedMemory refuses a VM that is larger than every node of a hypervisor without overcommit.
func checkAllocatedMemory(r Reader, vm *api.VM) *api.Error {
	refusal := api.Unsupported(vm.HypervisorType(), api.CapMemoryOvercommit)
	if refusal == nil {
		return nil
	}
	var most int64
	for n := range Nodes.All(r) {
		if NodeRuns(r, n, vm) {
			most = max(most, n.Capacity.MemoryBytes-n.Capacity.ReservedBytes)
		}
	}
	if most == 0 || vm.OrdinaryMemory() <= most {
		return nil
	}
	return api.Errorf(api.CodeLimit, "%s fits on no node; %s", api.FormatSize(vm.OrdinaryMemory()), refusal.Message).
		Allow("at most %s", api.FormatSize(most)).At("memory_bytes")
}

// regainHypervisor gives a VM that returns from another region the hypervisor that it had here, if its settings still allow that.
func regainHypervisor(vm, former *api.VM) {
	back := *vm
	keepHypervisor(&back, former)
	back.Placement = vm.Placement
	if former.ID != "" && back.CheckHypervisor() == nil {
		*vm = back
	}
}

// hypervisor chooses the hypervisor of a VM from a backup: the requested one, that of the requested node, or the VM's own.
func (p *restorePlanner) hypervisor(vm *api.VM) *api.Error {
	switch node := Nodes.Get(p.r, p.args.Node); {
	case p.args.Hypervisor != "":
		setHypervisor(vm, p.args.Hypervisor)
	case node != nil && !NodeRuns(p.r, node, vm):
		return wrongHypervisor(node, vm).At("node").Do("choose another node, or add --hypervisor %s", node.Hypervisor.Type()).
			Unless("hypervisor", "choose another node or hypervisor")
	default:
		useAvailableHypervisor(p.r, vm, p.note)
	}
	if pinned := Nodes.Get(p.r, vm.Placement.Node); pinned != nil && p.args.Node == "" && !NodeRuns(p.r, pinned, vm) {
		p.note("the VM is no longer pinned to node %s, which runs another hypervisor", pinned.Name)
		vm.Placement.Node = ""
	}
	hypervisor := cmp.Or(vm.Hypervisor, vm.DefaultHypervisor, DefaultHypervisor(p.r))
	if err := api.Unsupported(hypervisor, api.CapLiveRestore); err != nil && p.args.Live {
		return err.At("live").Do("use --start instead, or add --hypervisor kvm").
			Unless("hypervisor", "start the VM after the restore, or restore it to KVM")
	}
	return nil
}

func wrongHypervisor(n *api.Node, vm *api.VM) *api.Error {
	return api.Errorf(api.CodeInvalid, "node %s %s", n.Name, n.Hypervisor.Mismatch(vm))
}

// checkPinnedHypervisor refuses a new combination of a pinned node and a hypervisor that could never run.
func checkPinnedHypervisor(r Reader, n *api.Node, before, vm *api.VM) *api.Error {
	unchanged := before != nil && before.Placement.Node == n.Name && before.HypervisorType() == vm.HypervisorType()
	if unchanged || n.Hypervisor.Driver == "" || NodeRuns(r, n, vm) {
		return nil
	}
	return wrongHypervisor(n, vm).At("placement.node").Do("pin the VM to a node with its hypervisor, or remove the pin")
}

// poolRefusal refuses a pool that the VM's hypervisor cannot use. Both may be nil.
func poolRefusal(vm *api.VM, pool *api.Pool) *api.Error {
	if vm != nil && pool != nil && pool.SAN != nil && vm.HypervisorType() == api.HypervisorXen {
		return api.Invalid("pool", "Xen cannot use SAN pool %s", pool.Name).Do("use another pool, or hypervisor kvm")
	}
	if vm == nil || pool == nil || pool.Driver != api.PoolRBD || vm.Supports(api.CapCeph) {
		return nil
	}
	return api.Unsupported(vm.HypervisorType(), api.CapCeph).Do("use a pool other than %s, or hypervisor kvm", pool.Name)
}

// checkDiskPools refuses the volumes that the hypervisor of a VM cannot use. Its disks must be settled.
func checkDiskPools(r Reader, vm *api.VM) *api.Error {
	if vm.Supports(api.CapCeph) && vm.Supports(api.CapReadOnlyQCOW2) {
		return nil
	}
	for i, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil {
			continue
		}
		pool := Pools.Get(r, v.Pool)
		if err := poolRefusal(vm, pool); err != nil {
			return err.At(fmt.Sprintf("disks[%d].pool", i))
		}
		qcow2 := pool != nil && pool.Files() && v.Format != api.FormatRaw
		if err := api.Unsupported(vm.HypervisorType(), api.CapReadOnlyQCOW2); err != nil && d.ReadOnly && qcow2 {
			return err.At(fmt.Sprintf("disks[%d].read_only", i)).Do("use a raw volume, or let the VM write to it")
		}
	}
	return nil
}

// LiveRefusal refuses work on a running guest whose hypervisor lacks the capability; nil: the work is possible.
func LiveRefusal(r Reader, vm *api.VM, c api.Capability) *api.Error {
	if vm.Supports(c) || !Instances.Get(r, vm.ID).Executing() {
		return nil
	}
	return api.Unsupported(vm.HypervisorType(), c).Do("stop the VM first: debvisor vm stop %s", vm.Name)
}

// volumeLiveRefusal is LiveRefusal for the VM that has a volume.
func volumeLiveRefusal(r Reader, v *api.Volume, c api.Capability) *api.Error {
	if vm := first(VMs.By(r, "volume", keyOf(&v.Meta))); vm != nil {
		return LiveRefusal(r, vm, c)
	}
	return nil
}

// CaptureObstacle says why a VM cannot be snapshotted or backed up while it runs; nil: it can.
func CaptureObstacle(r Reader, vm *api.VM) *api.Error {
	if vm.Supports(api.CapLiveFileSnapshot) && vm.Supports(api.CapLivePoolSnapshot) {
		return nil
	}
	for _, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil || d.ReadOnly {
			continue
		}
		needed := api.CapLivePoolSnapshot
		pool := Pools.Get(r, v.Pool)
		if pool != nil && pool.Files() {
			needed = api.CapLiveFileSnapshot
		}
		switch err := api.Unsupported(vm.HypervisorType(), needed); {
		case err != nil && pool != nil && pool.Shared:
			return err.Do("stop the VM first, use hypervisor kvm, or give up failover and keep volume %s in an LVM-thin or ZFS pool", v.Name)
		case err != nil:
			return err.Do("stop the VM first, or keep volume %s in an LVM-thin or ZFS pool", v.Name)
		}
	}
	return nil
}

// CaptureRefusal is CaptureObstacle for a VM that is running now. It also refuses outdated disks.
func CaptureRefusal(r Reader, vm *api.VM) *api.Error {
	if err := DisksInDoubt(r, vm); err != nil {
		return err
	}
	if err := CaptureObstacle(r, vm); err != nil && Instances.Get(r, vm.ID).Executing() {
		return err
	}
	return nil
}

// liveMigrationObstacles lists what the hypervisor has against the migration of a running VM.
func liveMigrationObstacles(r Reader, vm *api.VM) []*api.Error {
	err := api.Unsupported(vm.HypervisorType(), api.CapLiveMigration)
	if err == nil && vm.XenMode == api.XenPV {
		err = api.Unsupported(vm.HypervisorType(), api.CapPVLiveMigration)
	}
	if err == nil && len(LocalVolumes(r, vm)) > 0 {
		err = api.Unsupported(vm.HypervisorType(), api.CapLiveDiskCopy)
	}
	if err == nil {
		return nil
	}
	return []*api.Error{vmConflict(vm, "%s", err.Message).Do("stop it to migrate it offline: debvisor vm stop %s", vm.Name)}
}
