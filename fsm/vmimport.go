package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// An import creates its volumes first, with api.Volume.Import set. Their replicas stay pending until import.finish, so everything
// that waits for a new volume waits for the import too. See docs/adr/0035-imports-stream-into-volumes.md.

// ImportIdle is the reason of a replica whose import is not transferring data.
const ImportIdle = "the import is incomplete; repeat it to resume"

func importService() service {
	return service{transitions: []erasable{BeginImport, ResumeImport, FinishImport, AbortImport}}
}

// Importing reports whether the import of a VM's disks is incomplete.
func Importing(r Reader, vm *api.VM) bool { return len(ImportVolumes(r, vm.ID)) > 0 }

// ImportVolumes lists the incomplete volumes of an import, ordered by ID. id is that of its VM, or of its volume if it has no VM.
func ImportVolumes(r Reader, id string) []*api.Volume {
	return slices.SortedFunc(Volumes.By(r, "import", id), func(a, b *api.Volume) int { return cmp.Compare(a.ID, b.ID) })
}

// waitsWithData is true for a VM whose disks have arrived although no node had room for it. It stays in line for a node, because
// it cannot be backed up, exported or migrated without one.
func waitsWithData(r Reader, vm *api.VM) bool {
	i := Instances.Get(r, vm.ID)
	return i != nil && i.Gen == 0 && (i.Decision != nil || i.Hardware == nil) && ownsData(r, vm)
}

// ownsData reports whether one of the VM's own volumes exists in its pool.
func ownsData(r Reader, vm *api.VM) bool {
	for _, key := range volumesOf(vm) {
		v := Volumes.Get(r, key)
		if v == nil || v.OwnerVM != vm.ID {
			continue
		}
		for replica := range Replicas.By(r, "of_id", v.ID) {
			if replica.State == api.ReplicaReady {
				return true
			}
		}
	}
	return false
}

func importOf(v *api.Volume) []string {
	switch {
	case v.Import == nil:
		return nil
	case v.OwnerVM != "":
		return []string{v.OwnerVM}
	}
	return []string{v.ID}
}

// ImportBegin is the body of import.begin. It has a VM or a volume.
type ImportBegin struct {
	VM     *api.VM     `json:"vm,omitzero"` // as in vm.put; its disks describe blank volumes
	Volume *api.Volume `json:"volume,omitzero"`
	ImportTransfer

	Source *ImportSource `json:"source,omitzero" since:"4"`
}

// ImportSource is the machine that an imported guest knows.
type ImportSource struct {
	Hardware *api.GuestHardware `json:"hardware"`
	MACs     []string           `json:"macs,omitzero"` // by which Hardware knows the VM's NICs, in their order
}

// ImportTransfer describes one attempt at an import.
type ImportTransfer struct {
	Fingerprint string `json:"fingerprint"`
	Via         string `json:"via"`    // node that the client is connected to
	Target      string `json:"target"` // node that writes the volumes
}

// BeginImport creates a VM or a volume whose data has yet to arrive.
var BeginImport = effect("import.begin", beginImport).forUsers().from(VersionImport)

func beginImport(tx *Tx, in ImportBegin) *api.Error {
	keys, err := createImported(tx, in)
	if err != nil {
		return err
	}
	var volumes []*api.Volume
	for _, key := range keys {
		v := Volumes.Get(tx, key)
		if v.Created != tx.Index || v.Image != "" || v.Source != "" || v.Node != "" {
			return api.Errorf(api.CodeInvalid, "an import needs a new, blank volume").On(api.KindVolume, key)
		}
		volumes = append(volumes, v)
	}
	return startTransfer(tx, volumes, in.ImportTransfer)
}

// createImported returns the keys of the volumes.
func createImported(tx *Tx, in ImportBegin) ([]string, *api.Error) {
	switch {
	case in.VM != nil && in.Volume == nil && in.VM.Modified == 0:
		if _, err := VMs.applyPut(tx, *in.VM); err != nil {
			return nil, err
		}
		if err := importHardware(tx, in.VM, in.Source); err != nil {
			return nil, err
		}
		return volumesOf(VMs.Get(tx, keyOf(&in.VM.Meta))), nil
	case in.Volume != nil && in.VM == nil && in.Volume.Modified == 0:
		_, err := Volumes.applyPut(tx, *in.Volume)
		return []string{keyOf(&in.Volume.Meta)}, err
	}
	return nil, api.Errorf(api.CodeInvalid, "an import needs either a new VM or a new volume")
}

func startTransfer(tx *Tx, volumes []*api.Volume, in ImportTransfer) *api.Error {
	if in.Fingerprint == "" || len(in.Fingerprint) > api.TextLengthMax {
		return api.Invalid("fingerprint", "has %d bytes", len(in.Fingerprint)).Allow("1 to %d", api.TextLengthMax)
	}
	if Nodes.Get(tx, in.Via) == nil {
		return missing("via", api.KindNode, in.Via)
	}
	needed := map[string]int64{} // by pool
	for _, have := range volumes {
		v := *have
		v.Import = &api.VolumeImport{Fingerprint: in.Fingerprint, Via: in.Via, Attempt: tx.Index}
		Volumes.put(tx, v)
		if Replicas.Get(tx, api.ReplicaName(v.ID, in.Target)) != nil {
			continue
		}
		needed[v.Pool] += v.SizeBytes
		if err := placeImported(tx, &v, in.Target, needed[v.Pool]); err != nil {
			return err
		}
	}
	return nil
}

func placeImported(tx *Tx, v *api.Volume, target string, neededBytes int64) *api.Error {
	if other := first(Replicas.By(tx, "of_id", v.ID)); other != nil {
		return api.Errorf(api.CodeConflict, "is being imported to node %s", other.Node).On(api.KindVolume, keyOf(&v.Meta))
	}
	node := Nodes.Get(tx, target)
	if node == nil {
		return missing("node", api.KindNode, target)
	}
	if node.Witness || !Pools.Get(tx, v.Pool).On(target) {
		return api.Invalid("node", "%s does not have pool %s", target, v.Pool)
	}
	if err := checkRoom(tx, v.Pool, target, neededBytes); err != nil {
		return err.Do("free space there, or choose another pool or node")
	}
	wantReplica(tx, v, target)
	replica := *Replicas.Get(tx, api.ReplicaName(v.ID, target))
	replica.Reason = ImportIdle
	Replicas.put(tx, replica)
	return nil
}

// ImportResume is the body of import.resume.
type ImportResume struct {
	Import string `json:"import"` // see ImportVolumes
	ImportTransfer
}

// ResumeImport starts another attempt, and thereby ends the one before.
var ResumeImport = effect("import.resume", func(tx *Tx, in ImportResume) *api.Error {
	volumes := ImportVolumes(tx, in.Import)
	if len(volumes) == 0 || volumes[0].Import.Fingerprint != in.Fingerprint {
		return api.Errorf(api.CodeConflict, "there is no incomplete import of this source")
	}
	return startTransfer(tx, volumes, in.ImportTransfer)
}).forUsers().from(VersionImport)

// ImportAttempt names one attempt at an import. It is the body of import.abort.
type ImportAttempt struct {
	Import  string `json:"import"` // see ImportVolumes
	Attempt uint64 `json:"attempt"`
}

// Volumes lists the volumes of the import, or says that the attempt is over.
func (a ImportAttempt) Volumes(r Reader) ([]*api.Volume, *api.Error) {
	volumes := ImportVolumes(r, a.Import)
	if len(volumes) == 0 || volumes[0].Import.Attempt != a.Attempt {
		return nil, api.Errorf(api.CodeConflict, "the import was deleted, or another command has taken it over")
	}
	return volumes, nil
}

// AbortImport deletes what an incomplete import has created, even if the source was protected.
var AbortImport = effect("import.abort", func(tx *Tx, in ImportAttempt) *api.Error {
	volumes, err := in.Volumes(tx)
	if err != nil {
		return err
	}
	have := first(VMs.By(tx, "id_of", in.Import))
	if v := volumes[0]; have == nil || v.OwnerVM == "" {
		_, err = Volumes.base.applyDelete(tx, Deletion{Tenant: v.Tenant, Name: v.Name, Modified: v.Modified})
		return err
	}
	vm := *have
	vm.Protected = false
	stored := VMs.put(tx, vm)
	_, err = VMs.base.applyDelete(tx, Deletion{Tenant: vm.Tenant, Name: vm.Name, Modified: stored.Modified})
	return err
}).forUsers().from(VersionImport)

// ImportFinish is the body of import.finish.
type ImportFinish struct {
	ImportAttempt
	Node  string                  `json:"node"`
	Epoch uint64                  `json:"epoch"`
	Sizes map[string]ImportedSize `json:"sizes"` // by the ID of the volume
}

// ImportedSize is the size of a volume as its pool reports it.
type ImportedSize struct {
	SizeBytes int64 `json:"size_bytes"`
	UsedBytes int64 `json:"used_bytes"`
}

// FinishImport records that all volumes of an import are complete and durable.
var FinishImport = effect("import.finish", func(tx *Tx, in ImportFinish) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	volumes, err := in.Volumes(tx)
	if err != nil {
		return err
	}
	for _, have := range volumes {
		size, written := in.Sizes[have.ID]
		if !written || !fillsVolume(tx, in.Node, have) {
			return api.Errorf(api.CodeConflict, "was not written by node %s", in.Node).On(api.KindVolume, keyOf(&have.Meta))
		}
		replica := *Replicas.Get(tx, api.ReplicaName(have.ID, in.Node))
		replica.State = api.ReplicaReady
		replica.Reason = ""
		replica.SizeBytes = max(0, size.SizeBytes)
		replica.UsedBytes = max(0, size.UsedBytes)
		Replicas.put(tx, replica)
		v := *have
		v.Import = nil
		Volumes.put(tx, v)
	}
	return nil
}).forAgents().from(VersionImport)

func importIncomplete(v *api.Volume) *api.Error {
	return api.Errorf(api.CodeConflict, "the import of volume %s is incomplete", v.Name).
		Do("wait for the import, or repeat it to resume; see: debvisor volume show %s", v.Name)
}

// checkImports runs after every entry. It keeps an incomplete volume from all guests, whichever command starts or edits a VM.
func checkImports(tx *Tx) *api.Error {
	if tx.ClusterVersion() < VersionImport {
		return nil
	}
	for _, c := range tx.changes {
		before, vm := sides[api.VM](c)
		if before != nil {
			if err := checkImportedDisks(tx, before); err != nil {
				return err.On(c.kind, c.key)
			}
		}
		if vm == nil {
			continue
		}
		for _, key := range volumesOf(vm) {
			if v := Volumes.Get(tx, key); v != nil && v.Import != nil && (vm.On() || v.OwnerVM != vm.ID) {
				return importIncomplete(v).On(c.kind, c.key)
			}
		}
	}
	return nil
}

// checkImportedDisks refuses to change the disks of a VM during its import, which finds the volumes by the names of the disks.
func checkImportedDisks(tx *Tx, before *api.VM) *api.Error {
	incomplete := first(Volumes.By(tx, "import", before.ID))
	if incomplete == nil {
		return nil
	}
	after := first(VMs.By(tx, "id_of", before.ID))
	same := func(a, b api.Disk) bool { return a.Name == b.Name && a.Volume == b.Volume }
	if after == nil || slices.EqualFunc(before.Disks, after.Disks, same) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "its name and its disks cannot change until its import is complete").
		Do("wait for the import, or repeat it to resume")
}

// suspendImports follows a cluster restore. An import may have finished since, and resuming it would overwrite a guest's data.
func suspendImports(tx *Tx) {
	for _, have := range slices.Collect(Volumes.All(tx)) {
		if have.Import != nil {
			v := *have
			v.Import = &api.VolumeImport{Attempt: tx.Index}
			Volumes.put(tx, v)
		}
	}
}
