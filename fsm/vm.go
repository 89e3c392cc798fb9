package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

func checkVM(tx *Tx, before, after *api.VM) *api.Error {
	if after == nil {
		return dropVM(tx, before)
	}
	if err := wantTenant(tx, after.Tenant); err != nil {
		return err
	}
	if before == nil {
		if other := first(VMs.By(tx, "id_of", after.ID)); other != nil {
			return api.Invalid("id", "is that of %s", nameFor(after, other)).Allow("leave it out").
				Naming(api.KindVM, namedKey(after.Tenant, &other.Meta))
		}
		if Instances.Get(tx, after.ID) != nil && !tx.reviving {
			return api.Invalid("id", "a guest with this ID is still being removed").Do("wait until it is gone")
		}
	}
	if before != nil && !tx.restoring {
		if t := reverting(tx, api.Key(before.Tenant, before.Name), ""); t != nil {
			return api.Errorf(api.CodeConflict, "is being reverted to a snapshot, by task %s", t.Name).Do("wait for it, or cancel it")
		}
	}
	if err := settleHypervisor(tx, before, after); err != nil {
		return err
	}
	if err := settleDedicated(tx, before, after); err != nil {
		return err
	}
	if err := checkVMSize(tx, after); err != nil {
		return err
	}
	if err := checkNodeRoom(tx, before, after); err != nil {
		return err
	}
	if err := checkNodeBridges(tx, before, after); err != nil {
		return err
	}
	if n := after.Placement.Node; n != "" {
		node := Nodes.Get(tx, n)
		switch {
		case node == nil:
			return missing("placement.node", api.KindNode, n)
		case node.Witness:
			return api.Invalid("placement.node", "%s is a witness and runs no guests", n).Do("name another node, or leave it out")
		}
		if err := checkPinnedHypervisor(tx, node, before, after); err != nil {
			return err
		}
	}
	if err := checkVMBoot(tx, after); err != nil {
		return err
	}
	if err := wantSecrets(tx, after); err != nil {
		return err
	}
	if err := checkHardware(tx, after); err != nil {
		return err
	}
	if err := settleDevices(tx, before, after); err != nil {
		return err
	}
	if err := settleNICs(tx, before, after); err != nil {
		return err
	}
	return settleStorage(tx, before, after)
}

// settleStorage gives the disks of a VM their volumes and places them.
func settleStorage(tx *Tx, before, after *api.VM) *api.Error {
	before, err := regainForms(tx, before, after)
	if err != nil {
		return err
	}
	had := disksSeenByAll(tx, before) // those that were made for the VM go with the next step
	if err := settleDisks(tx, before, after); err != nil {
		return err
	}
	if before != nil && !slices.Equal(volumesOf(before), volumesOf(after)) {
		if err := disksAwaited(tx, before); err != nil {
			return err.At("disks")
		}
		if err := leaveOpen(tx, before.ID, had, after); err != nil {
			return err
		}
	}
	if err := checkDiskPools(tx, after); err != nil {
		return err
	}
	if err := keepBootDisk(tx, before, after); err != nil {
		return err
	}
	if err := checkStandbyPolicy(tx, before, after); err != nil {
		return err
	}
	forgetSetAside(tx, after)
	return placeDisks(tx, after)
}

// checkVMSize refuses a VM that no node could hold even if it were empty.
func checkVMSize(tx *Tx, vm *api.VM) *api.Error {
	if err := checkAllocatedMemory(tx, vm); err != nil {
		return err
	}
	most := largestNode(tx)
	cpus, memory := most.cpus, most.memory
	if cpus == 0 {
		return nil // no node has reported yet
	}
	if vm.CPUs > cpus {
		return api.Errorf(api.CodeLimit, "%d virtual CPUs are more than any node holds", vm.CPUs).
			Allow("at most %d", cpus).Do("make the VM smaller, or raise cpu_overcommit").At("cpus")
	}
	if most := vm.OrdinaryMemory(); most > memory {
		field := "memory_bytes"
		if vm.MemoryMax > 0 {
			field = "memory_max_bytes"
		}
		return api.Errorf(api.CodeLimit, "%s is more than any node holds", api.FormatSize(most)).
			Allow("at most %s", api.FormatSize(memory)).Do("make the VM smaller, or raise memory_overcommit").At(field)
	}
	return nil
}

// room is what the largest nodes can give to one guest.
type room struct {
	cpus   int
	memory int64
}

// largestNode looks at the nodes again only when one of them or the settings
// changed: a VM's put must not cost more in a large cluster.
func largestNode(tx *Tx) room {
	if r := tx.b.sys.room; r != nil {
		return *r
	}
	config := settings(tx)
	var r room
	for n := range Nodes.All(tx) {
		if n.Witness || n.Capacity.CPUs == 0 {
			continue
		}
		config := n.MemorySettings(config)
		r.cpus = max(r.cpus, int(float64(n.Capacity.CPUs)*config.CPUOvercommit))
		r.memory = max(r.memory, int64(float64(n.Capacity.MemoryBytes-config.Reserve())*config.MemoryOvercommit))
	}
	tx.b.sys.room = &r
	return r
}

func settings(r Reader) api.Config {
	if c := Configs.Get(r, api.ConfigName); c != nil {
		return c.WithDefaults()
	}
	return api.Config{}.WithDefaults()
}

// Settings are the cluster's settings with every default filled in.
func Settings(r Reader) api.Config { return settings(r) }

func checkVMBoot(tx Reader, vm *api.VM) *api.Error {
	if vm.Boot == nil {
		return nil
	}
	if ImageFor(tx, vm.Tenant, vm.Boot.Kernel) == nil {
		return missing("boot.kernel", api.KindImage, vm.Boot.Kernel)
	}
	if vm.Boot.Initrd != "" && ImageFor(tx, vm.Tenant, vm.Boot.Initrd) == nil {
		return missing("boot.initrd", api.KindImage, vm.Boot.Initrd)
	}
	return nil
}

// settleNICs checks the networks, and gives every interface without a MAC one
// that is derived from the VM's ID and the position.
func settleNICs(tx *Tx, before, vm *api.VM) *api.Error {
	nics := make([]api.NIC, len(vm.NICs))
	used := map[string]bool{}
	for _, n := range vm.NICs {
		used[n.MAC] = true
	}
	former := formerNICs(tx, before, vm, used)
	for i, n := range vm.NICs {
		if Networks.Get(tx, api.Key(vm.Tenant, n.Network)) == nil {
			return missing(fmt.Sprintf("nics[%d].network", i), api.KindNetwork, n.Network)
		}
		if n.MAC == "" {
			if n.MAC = former[i].MAC; tx.ClusterVersion() == VersionMin || !DrewMAC(vm.ID, n.MAC) {
				n.MAC = chooseMAC(tx, vm.ID, i, former[i].MAC, used)
			}
			used[n.MAC] = true
		}
		if other := otherWithMAC(tx, n.MAC, vm.ID); other != nil {
			return api.Errorf(api.CodeConflict, "%s is used by %s", n.MAC, nameFor(vm, other)).
				Do("choose another address").At(fmt.Sprintf("nics[%d].mac", i)).Naming(api.KindVM, namedKey(vm.Tenant, &other.Meta))
		}
		nics[i] = n
	}
	if err := settleAddresses(tx, before, vm, nics, former); err != nil {
		return err
	}
	if err := checkNICVLANs(tx, vm); err != nil {
		return err
	}
	if err := wantFirewalls(tx, vm); err != nil {
		return err
	}
	if len(nics) > 0 {
		vm.NICs = nics
	}
	return nil
}

// formerNICs is, for each interface, what it was before the put; zero: it is new. In cluster version 1 that goes by
// position. Later versions also add the former MACs to used, so that no other interface gets one.
func formerNICs(tx *Tx, before, vm *api.VM, used map[string]bool) []api.NIC {
	out := make([]api.NIC, len(vm.NICs))
	if before == nil {
		return out
	}
	if tx.ClusterVersion() == VersionMin {
		copy(out, before.NICs)
		return out
	}
	for i, at := range api.MatchNICs(vm.NICs, before.NICs) {
		if at >= 0 {
			out[i] = before.NICs[at]
		}
	}
	for _, n := range before.NICs {
		used[n.MAC] = true
	}
	return out
}

// nameFor names a VM to whoever changes another one. Names of other tenants' VMs are not
// told.
func nameFor(vm, other *api.VM) string {
	if other.Tenant != vm.Tenant {
		return "a vm of another tenant"
	}
	return "vm " + api.Key(other.Tenant, other.Name)
}

func otherWithMAC(tx *Tx, mac, vmID string) *api.VM {
	for other := range VMs.By(tx, "mac", mac) {
		if other.ID != vmID {
			return other
		}
	}
	return nil
}

// macTries bounds the search for an address that nobody has. With 100,000 of
// 2^24 addresses taken, one try in 160 fails.
const macTries = 16

// chooseMAC is the first derived address that nobody has. One that the
// interface had stays, even when the VM that stood in the way of an earlier
// one is gone.
func chooseMAC(tx *Tx, id string, position int, had string, used map[string]bool) string {
	choice := ""
	for try := range macTries {
		mac := deriveMAC(id, position, try)
		if used[mac] || otherWithMAC(tx, mac, id) != nil {
			continue
		}
		if mac == had {
			return mac
		}
		if choice == "" {
			choice = mac
		}
		if had == "" {
			break
		}
	}
	if choice == "" {
		return deriveMAC(id, position, 0) // is refused, and names who has it
	}
	return choice
}

// DrewMAC reports whether the kernel chooses that address for an interface of the VM
// with that ID, at some position.
func DrewMAC(id, mac string) bool {
	if mac == "" {
		return false
	}
	for position := range api.NICsMax {
		for try := range macTries {
			if deriveMAC(id, position, try) == mac {
				return id != ""
			}
		}
	}
	return false
}

// deriveMAC makes an address under the prefix that QEMU/KVM uses.
func deriveMAC(id string, position, try int) string {
	text := fmt.Appendf(nil, "%s/%d", id, position)
	if try > 0 {
		text = fmt.Appendf(text, "/%d", try)
	}
	sum := sha256.Sum256(text)
	return fmt.Sprintf("52:54:00:%02x:%02x:%02x", sum[0], sum[1], sum[2])
}

// settleDisks makes the volumes that the disks describe, checks those that
// they name, and drops the made volumes of disks that are gone.
func settleDisks(tx *Tx, before, vm *api.VM) *api.Error {
	disks := make([]api.Disk, len(vm.Disks))
	used := map[string]bool{}
	for i, d := range vm.Disks {
		at := func(err *api.Error) *api.Error {
			if err.Kind == "" {
				err.Field = fmt.Sprintf("disks[%d].%s", i, err.Field)
			}
			return err
		}
		if err := keepOrigin(tx, before, vm, &d); err != nil {
			return at(err)
		}
		if d.Volume == "" {
			if err := makeDiskVolume(tx, before, vm, &d); err != nil {
				return at(err)
			}
		}
		if err := growDisk(tx, before, vm, &d); err != nil {
			return at(err)
		}
		key := api.Key(vm.Tenant, d.Volume)
		if Volumes.Get(tx, key) == nil {
			return at(missing("volume", api.KindVolume, d.Volume))
		}
		for other := range VMs.By(tx, "volume", key) {
			if other.ID != vm.ID {
				return at(api.Errorf(api.CodeConflict, "%s is attached to vm %s", d.Volume, other.Name).
					Do("detach it there first").At("volume").
					Naming(api.KindVM, keyOf(&other.Meta)))
			}
		}
		if err := checkClosed(tx, vm, Volumes.Get(tx, key)); err != nil {
			return at(err)
		}
		if t := movedBy(tx, key); t != nil && !hasVolume(before, d.Volume) { // the guest that had it may still write to both copies
			return at(api.Errorf(api.CodeConflict, "%s is being moved, by task %s", d.Volume, t.Name).Do("wait for it, or cancel it").At("volume"))
		}
		if err := notMigrating(tx, Volumes.Get(tx, key)); err != nil && !hasVolume(before, d.Volume) {
			return at(err.At("volume"))
		}
		if used[d.Volume] {
			return at(api.Invalid("volume", "%q is attached twice", d.Volume))
		}
		used[d.Volume] = true
		disks[i] = d
	}
	if len(disks) > 0 {
		vm.Disks = disks
	}
	if before == nil {
		return nil
	}
	if err := disksComplete(tx, before, &api.VM{Disks: disks}); err != nil {
		return err.At("disks")
	}
	return dropMadeVolumes(tx, before, used)
}

func hasVolume(vm *api.VM, name string) bool {
	return vm != nil && slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == name })
}

// makeDiskVolume makes the volume of a disk that describes one, or finds the
// one that an earlier put of the VM made for it.
func makeDiskVolume(tx *Tx, before, vm *api.VM, d *api.Disk) *api.Error {
	pool := d.Pool
	if source := Volumes.Get(tx, api.Key(vm.Tenant, d.Source)); pool == "" && source != nil {
		pool = source.Pool
	}
	name := vm.Name + "-" + d.Name
	if pool == "" {
		pool = poolForDisk(tx, vm, name)
	}
	for have := range Volumes.By(tx, "owner_vm", vm.ID) {
		if have.Name != name {
			continue
		}
		// The volume may have been moved since: only a new description is compared.
		if !described(before, d) && (have.Pool != pool || have.Image != d.Image || have.Source != d.Source || have.Snapshot != d.Snapshot) {
			return api.Invalid("pool", "image, source and pool of a made volume are fixed; it lies in pool %s", have.Pool).
				Do("move it with: debvisor volume move; or add another disk")
		}
		d.Volume = name
		return nil
	}
	v := api.Volume{Meta: api.Meta{Name: name, Tenant: vm.Tenant}, Pool: pool, Image: d.Image, SizeBytes: d.SizeBytes, OwnerVM: vm.ID,
		Source: d.Source, Clone: d.Clone, Snapshot: d.Snapshot}
	tx.making = true
	_, err := Volumes.applyPut(tx, v)
	tx.making = false
	if err != nil {
		return err
	}
	d.Volume = name
	return nil
}

// keepOrigin refuses an edit of what the volume of a disk was created from, and names the edited field.
func keepOrigin(tx *Tx, before, vm *api.VM, d *api.Disk) *api.Error {
	if before == nil || tx.restoring || tx.reviving || tx.ClusterVersion() == VersionMin {
		return nil
	}
	v := Volumes.Get(tx, api.Key(vm.Tenant, cmp.Or(d.Volume, vm.Name+"-"+d.Name)))
	i := slices.IndexFunc(before.Disks, func(had api.Disk) bool { return v != nil && v.OwnerVM == vm.ID && had.Volume == v.Name })
	if i < 0 {
		return nil
	}
	had := before.Disks[i]
	for _, f := range []struct{ field, was, wanted, is string }{
		{"image", had.Image, d.Image, v.Image}, {"source", had.Source, d.Source, v.Source}, {"snapshot", had.Snapshot, d.Snapshot, v.Snapshot},
		{"clone", had.Clone, d.Clone, cmp.Or(v.Clone, api.CloneFull)}, {"pool", had.Pool, d.Pool, v.Pool},
	} {
		if f.wanted == f.was || f.wanted == f.is || f.wanted == "" && (d.Volume != "" || f.field == "clone" || f.field == "pool") {
			continue
		}
		err := api.Invalid(f.field, "is %q for disk %s, and cannot change to %q", f.is, d.Name, f.wanted)
		if f.field == "pool" {
			return err.Do("move the volume first: debvisor volume move %s --pool %s", v.Name, f.wanted)
		}
		if boot := before.BootDisk(); f.field == "image" && f.wanted != "" && boot != nil && boot.Name == d.Name &&
			tx.ClusterVersion() >= Version7 {
			return err.Do("to replace the disk and its data, run: debvisor vm rebuild %s --image %s", vm.Name, f.wanted)
		}
		if v.Restored() {
			return err.Do("the disk holds restored data; keep it with %s = %q", f.field, f.is)
		}
		return err.Do("give the disk another name to replace it; its data is then deleted")
	}
	return nil
}

// described reports whether the VM's last put described the disk's volume as
// this one does.
func described(before *api.VM, d *api.Disk) bool {
	if before == nil {
		return false
	}
	for _, had := range before.Disks {
		if had.Name == d.Name {
			return had.Pool == d.Pool && had.Image == d.Image && had.Source == d.Source && had.Snapshot == d.Snapshot
		}
	}
	return false
}

func dropMadeVolumes(tx *Tx, vm *api.VM, keep map[string]bool) *api.Error {
	var gone []api.Volume
	for v := range Volumes.By(tx, "owner_vm", vm.ID) {
		if !keep[v.Name] {
			gone = append(gone, *v)
		}
	}
	if vm.Protected && len(gone) > 0 {
		return protectedError(api.KindVM, &vm.Meta).At("disks")
	}
	slices.SortStableFunc(gone, func(a, b api.Volume) int { return cmp.Compare(b.Created, a.Created) }) // clones before their sources
	tx.dropping = vm.ID
	defer func() { tx.dropping = "" }()
	for _, v := range gone {
		if _, err := Volumes.base.applyDelete(tx, Deletion{Tenant: v.Tenant, Name: v.Name, Modified: v.Modified}); err != nil {
			return err
		}
	}
	return nil
}

// dropVM deletes the volumes that were made for the VM. The instance row stays
// until the node that owns it reports that the guest is gone.
func dropVM(tx *Tx, vm *api.VM) (err *api.Error) {
	if vm.Protected {
		return protectedError(api.KindVM, &vm.Meta)
	}
	if err := disksAwaited(tx, vm); err != nil {
		return err
	}
	if !tx.purging && Importing(tx, vm) { // it has never run, and would return from the trash without its disks
		tx.purging = true
		defer func() { tx.purging = false }()
	}
	cancelShutdown(tx, vm)
	keepShutdownTimeout(tx, vm)
	// A trashed volume may be restored while the guest still writes to it.
	shared := disksSeenByAll(tx, vm)
	if trashing(tx) && !OwnDiskUnfilled(tx, vm) {
		if tx.trashedWith, err = trashVM(tx, vm); err != nil {
			return err
		}
		defer func() { tx.trashedWith = "" }()
	}
	if i := Instances.Get(tx, vm.ID); i != nil && i.Owner == "" {
		Instances.delete(tx, vm.ID)
	}
	if err := dropMadeVolumes(tx, vm, nil); err != nil { // with what is copied for the VM itself
		return err
	}
	dropLocalStandby(tx, vm.ID)
	if err := dropSnapshots(tx, vm.ID); err != nil {
		return err
	}
	if !trashing(tx) {
		shared = disksSeenByAll(tx, vm)
	}
	return leaveOpen(tx, vm.ID, shared, nil)
}

// VMPower is the body of vm.power.
type VMPower struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	Power  string `json:"power"` // on or off
}

// PowerVM sets what the user wants of the VM's power, whatever its revision. On
// a guest that powered itself off, on asks for a start.
var PowerVM = transition("vm.power", VMs, powerVM).forUsers()

func powerVM(tx *Tx, in VMPower) (*api.VM, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	vm := VMs.Get(tx, key)
	if vm == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	if in.Power != api.PowerOn && in.Power != api.PowerOff {
		return nil, api.Invalid("power", "is %q", in.Power).Allow("on, off").On(api.KindVM, key)
	}
	if i := Instances.Get(tx, vm.ID); i != nil && (i.Pause != nil || i.Sleeping) && in.Power == api.PowerOn {
		_ = resumeInstance(tx, *i)
	}
	if in.Power == api.PowerOn {
		cancelShutdown(tx, vm)
	}
	if vm.On() == (in.Power == api.PowerOn) && !stoppedItself(tx, vm) {
		return vm, nil
	}
	if err := StartRefusal(tx, vm); err != nil && in.Power == api.PowerOn {
		return nil, err
	}
	after := *vm
	after.Power = in.Power
	return VMs.put(tx, after), nil
}

// stoppedItself reports whether the guest of a VM whose power is on is off. A
// new revision then tells its node to start it.
func stoppedItself(tx *Tx, vm *api.VM) bool {
	i := Instances.Get(tx, vm.ID)
	return vm.On() && i != nil && (i.State == api.InstanceStopped || i.GivenUp != nil && i.GivenUp.Revision == vm.Modified)
}

func volumesOf(v *api.VM) []string {
	var out []string
	for _, d := range v.Disks {
		out = append(out, keyIn(v.Tenant, d.Volume)...)
	}
	return out
}

func networksOf(v *api.VM) []string {
	var out []string
	for _, n := range v.NICs {
		out = append(out, api.Key(v.Tenant, n.Network))
	}
	return out
}

func macsOf(v *api.VM) []string {
	var out []string
	for _, n := range v.NICs {
		out = append(out, n.MAC)
	}
	return out
}
