package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// VMRename is the body of vm.rename.
type VMRename struct {
	Tenant   string `json:"tenant"`
	Name     string `json:"name"`
	Modified uint64 `json:"modified,omitzero"` // the revision to be renamed; 0: any
	api.RenameArgs
}

// RenameVM renames a VM or its disks. Its own volumes and its snapshots follow, and all IDs stay. Later operations
// of the same apply name the renamed objects with the revisions that they had before.
var RenameVM = transition("vm.rename", VMs, renameVM).forUsers().from(2)

func renameVM(tx *Tx, in VMRename) (*api.VM, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	have := VMs.Get(tx, key)
	if have == nil || in.Modified != 0 && !VMs.base.isAt(tx, key, in.Modified) {
		return nil, VMs.base.conflict(key, VMs.base.revision(tx, key), in.Modified)
	}
	vm, err := Renamed(tx, have, in.RenameArgs)
	if err != nil {
		return nil, err.OnMissing(api.KindVM, key)
	}
	if vm.Name != have.Name && VMs.Get(tx, api.Key(vm.Tenant, vm.Name)) != nil {
		return nil, nameTaken(api.KindVM, vm.Tenant, vm.Name)
	}
	if err := busy(tx, have); err != nil {
		return nil, err.On(api.KindVM, key)
	}
	if err := renameVolumes(tx, have, vm); err != nil {
		return nil, err
	}
	tx.noteRevision(&have.Meta)
	VMs.delete(tx, key)
	vm = VMs.putAgain(tx, *vm)
	for _, s := range snapshotsOf(tx, vm.ID) {
		Snapshots.delete(tx, api.Key(s.Tenant, s.Name))
		Snapshots.putAgain(tx, renamedSnapshot(tx, *s, vm))
	}
	if i := Instances.Get(tx, vm.ID); i != nil {
		named := *i
		if named.VM = api.Key(vm.Tenant, vm.Name); named.VM != key && i.Owner != "" && i.State != api.InstanceStopped {
			named.FormerVMs = slices.Concat([]string{key}, i.FormerVMs[:min(len(i.FormerVMs), api.FormerVMsMax-1)])
		}
		Instances.put(tx, named)
	}
	moveReverts(tx, key, vm, tx.Index)
	return vm, nil
}

// moveReverts makes the rollbacks of a VM, which had the key from until an index, name it as it is called now.
// Its node looks among them for one that was interrupted, before it starts the guest.
func moveReverts(tx *Tx, from string, vm *api.VM, until uint64) {
	to := api.Key(vm.Tenant, vm.Name)
	for _, t := range slices.Collect(Tasks.By(tx, "object", api.KindVM+"/"+from)) {
		if from != to && t.Verb == api.TaskSnapshotRevert && t.Created >= vm.Created && t.Created <= until {
			named := *t
			named.Object = to
			Tasks.put(tx, named)
		}
	}
}

// Renamed is the VM as a rename leaves it.
func Renamed(r Reader, have *api.VM, in api.RenameArgs) (*api.VM, *api.Error) {
	if in.To == "" && len(in.Disks) == 0 {
		return nil, api.Invalid("to", "is missing").Allow("a new name for the VM or for a disk")
	}
	vm := *have
	vm.Name, vm.Disks = cmp.Or(in.To, have.Name), slices.Clone(have.Disks)
	for _, name := range slices.Sorted(maps.Keys(in.Disks)) {
		i := slices.IndexFunc(have.Disks, func(d api.Disk) bool { return d.Name == name })
		if i < 0 {
			return nil, api.Invalid("disks", "the VM has no disk %.64q", name).Do("see: debvisor vm disk list %s", have.Name)
		}
		vm.Disks[i].Name = in.Disks[name]
	}
	for i := range vm.Disks {
		if v := Volumes.Get(r, api.Key(vm.Tenant, vm.Disks[i].Volume)); v != nil && v.OwnerVM == vm.ID {
			vm.Disks[i].Volume = vm.Name + "-" + vm.Disks[i].Name
		}
	}
	if err := vm.Validate(); err != nil {
		return nil, api.AsError(err)
	}
	return &vm, nil
}

// busy refuses a rename while something refers to the VM or its volumes by name.
func busy(tx *Tx, vm *api.VM) *api.Error {
	objects := []string{api.KindVM + "/" + api.Key(vm.Tenant, vm.Name)}
	for _, key := range volumesOf(vm) {
		objects = append(objects, api.KindVolume+"/"+key)
		for clone := range Volumes.By(tx, "source", key) {
			if awaitsSource(tx, clone) {
				return api.Errorf(api.CodeConflict, "is being copied to volume %s", clone.Name).Do("wait until that volume is ready").
					Naming(api.KindVolume, keyOf(&clone.Meta))
			}
		}
	}
	for _, object := range objects {
		for t := range Tasks.By(tx, "object", object) {
			if !t.Ended() {
				return api.Errorf(api.CodeConflict, "is in use by task %s (%s)", t.Name, t.Verb).Do("wait for the task, or cancel it")
			}
		}
	}
	if Instances.Get(tx, vm.ID) != nil && Instances.Get(tx, vm.ID).Adopting {
		return api.Errorf(api.CodeConflict, "is being adopted").Do("try again in a moment")
	}
	return nil
}

// renameVolumes gives the VM's volumes the names that its disks have after the rename. Two may swap their names.
func renameVolumes(tx *Tx, before, after *api.VM) *api.Error {
	var volumes []api.Volume
	clones := map[string][]*api.Volume{} // by ID of their source
	for i, d := range before.Disks {
		if key := api.Key(before.Tenant, d.Volume); d.Volume != after.Disks[i].Volume {
			v := *Volumes.Get(tx, key)
			v.Name, clones[v.ID] = after.Disks[i].Volume, slices.Collect(Volumes.By(tx, "source", key))
			volumes = append(volumes, v)
			tx.noteRevision(&v.Meta)
			Volumes.delete(tx, key)
		}
	}
	for i := range volumes {
		v := &volumes[i]
		if Volumes.Get(tx, api.Key(v.Tenant, v.Name)) != nil {
			return nameTaken(api.KindVolume, v.Tenant, v.Name)
		}
		pointReplicas(tx, v)
		Volumes.putAgain(tx, *v)
	}
	for _, v := range volumes {
		for _, was := range clones[v.ID] {
			clone := *cmp.Or(first(Volumes.By(tx, "id_of", was.ID)), was)
			tx.noteRevision(&clone.Meta)
			clone.Source = v.Name
			Volumes.put(tx, clone)
		}
	}
	return nil
}

// renamedSnapshot is a snapshot with the names that the VM, its disks and its volumes have now.
func renamedSnapshot(tx *Tx, s api.Snapshot, vm *api.VM) api.Snapshot {
	then := *s.Definition
	then.Name, then.Disks = vm.Name, slices.Clone(then.Disks)
	s.Name, s.VM, s.Definition, s.Disks = api.SnapshotName(vm.Name, s.OwnName()), vm.Name, &then, slices.Clone(s.Disks)
	for i := range then.Disks {
		d := &then.Disks[i]
		held := slices.IndexFunc(s.Disks, func(h api.SnapshotDisk) bool { return h.Name == d.Name && h.Volume == d.Volume })
		now := slices.IndexFunc(vm.Disks, func(n api.Disk) bool {
			if held < 0 { // read-only disks are not held, so their IDs are unknown
				return n.Name == d.Name && n.ReadOnly && n.Volume == vm.Name+"-"+n.Name
			}
			return Volumes.Get(tx, api.Key(vm.Tenant, n.Volume)).ID == s.Disks[held].VolumeID
		})
		if now < 0 {
			continue
		}
		if d.Name, d.Volume = vm.Disks[now].Name, vm.Disks[now].Volume; held >= 0 {
			s.Disks[held].Name, s.Disks[held].Volume = d.Name, d.Volume
		}
	}
	return s
}

// noteRevision remembers the revision that an object had before the entry renamed it.
func (tx *Tx) noteRevision(m *api.Meta) {
	if tx.renamed == nil {
		tx.renamed = map[string]uint64{}
	}
	if m.Modified != tx.Index {
		tx.renamed[m.ID] = m.Modified
	}
}

// isAt reports whether an operation that names that revision may change the row; 0: there is none.
func (t *untypedTable) isAt(tx *Tx, key string, revision uint64) bool {
	row := t.find(tx, key)
	if row == nil || revision == 0 {
		return row == nil && revision == 0
	}
	return row.Head().Modified == revision || tx.renamed[row.Head().ID] == revision
}

// storeAgain writes a row that was renamed or restored. It keeps its ID and the time of its creation.
func (t *untypedTable) storeAgain(tx *Tx, r anyRow) api.Object {
	m := r.object().Head()
	m.Modified, m.ModifiedAt = tx.Index, tx.Time
	t.seal(r)
	tx.write(t.kind, r.head().key, r)
	return r.object()
}
