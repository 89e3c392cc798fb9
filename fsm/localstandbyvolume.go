package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// StandbyPlacement is the body of standby.prepare.
type StandbyPlacement struct {
	VM   string `json:"vm"` // ID
	Node string `json:"node"`
	Hold bool   `json:"hold,omitzero" since:"4"` // a standby that moves keeps its present copy until the new one is complete
}

// PrepareStandby gives a standby a volume of the right size for each disk of its VM. It discards a copy only while the VM's own
// disks are intact.
var PrepareStandby = effect("standby.prepare", func(tx *Tx, in StandbyPlacement) *api.Error {
	vm, s, err := editLocalStandby(tx, in.VM)
	if err != nil {
		return err
	}
	if why, _ := StandbySourceProblem(tx, vm); why != "" {
		return vmConflict(vm, "%s", why)
	}
	if !nodeIsLive(tx, in.Node) || Nodes.Get(tx, in.Node).Witness || in.Node == DiskNode(tx, vm) {
		return vmConflict(vm, "cannot have its standby on node %.64q", in.Node)
	}
	if in.Node != s.Node || needsRebuild(tx, vm, s) {
		leaveVolumes(tx, vm, s, in.Hold)
	}
	if s.Next != nil {
		return vmConflict(vm, "has a round that is being written to its standby")
	}
	s.Node = in.Node
	s.Pool = vm.Standby.Pool
	s.Round = nil
	s.Error = ""
	if err := matchDisks(tx, vm, s); err != nil {
		return err
	}
	LocalStandbys.put(tx, *s)
	return checkGrowth(tx)
}).from(VersionLocalStandby)

// needsRebuild reports whether the volumes of a standby are lost, cannot be completed or repaired, or are in the wrong pool.
func needsRebuild(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	wrongPool := func(d api.StandbyDisk) bool { return StandbyVolumeOf(r, d).Pool != vm.Standby.Pool }
	if vm.Standby.Pool != "" && vm.Standby.Pool != s.Pool && slices.ContainsFunc(s.Disks, wrongPool) {
		return true
	}
	if vm.Standby.Pool == "" && slices.ContainsFunc(s.Disks, func(d api.StandbyDisk) bool { return sourceHasMoved(r, d, s.Node) }) {
		return true
	}
	return standbystate.Of(s).NeedsNewVolumes() || CopyLost(r, s.Disks)
}

// sourceHasMoved reports whether a copy should follow its source to another pool. After a promotion between unlike pools, the
// former disk stays in the pool that was declared.
func sourceHasMoved(r Reader, d api.StandbyDisk, node string) bool {
	source := first(Volumes.By(r, "id_of", d.Source))
	if source == nil || source.Pool == StandbyVolumeOf(r, d).Pool || !localVolume(r, source) || !Pools.Get(r, source.Pool).On(node) {
		return false
	}
	return source.DeclaredPool == "" || !strings.Contains(source.Continues, d.Volume)
}

// CopyLost reports whether the data of one of these volumes is lost.
func CopyLost(r Reader, disks []api.StandbyDisk) bool {
	return slices.ContainsFunc(disks, func(d api.StandbyDisk) bool {
		v := StandbyVolumeOf(r, d)
		return v == nil || standbyReplica(r, v) == nil || standbyReplica(r, v).State == api.ReplicaLost
	})
}

// StandbyUnprepared reports whether PrepareStandby is due.
func StandbyUnprepared(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	if needsRebuild(r, vm, s) {
		return true
	}
	if s.Next != nil {
		return false
	}
	for _, source := range diskVolumes(r, vm) {
		d := s.Disk(source.ID)
		if d == nil {
			return true
		}
		v := StandbyVolumeOf(r, *d)
		if plannedBytes(r, v) < volumeBytes(r, source) || !strings.HasPrefix(v.Name, copyName(source)) {
			return true
		}
	}
	return len(s.Disks) != len(vm.Disks) || s.Pool != vm.Standby.Pool
}

// plannedBytes is the size of a volume once its node has grown it.
func plannedBytes(r Reader, v *api.Volume) int64 { return max(v.SizeBytes, volumeBytes(r, v)) }

func copyName(source *api.Volume) string { return fmt.Sprintf("%.48s-standby", source.Name) }

// matchDisks creates, grows, renames and releases the volumes of a standby, so that they match the VM's disks in their order.
func matchDisks(tx *Tx, vm *api.VM, s *api.LocalStandby) *api.Error {
	sources := diskVolumes(tx, vm)
	unused := slices.DeleteFunc(slices.Clone(s.Disks), func(d api.StandbyDisk) bool {
		return slices.ContainsFunc(sources, func(v *api.Volume) bool { return v.ID == d.Source })
	})
	standbyContent(tx, vm, s).release(tx, unused...)
	if safeStandbys(tx) {
		s.Snapshots = snapshotsOutside(s.Snapshots, unused)
	}
	var disks []api.StandbyDisk
	for _, source := range sources {
		d := cmp.Or(s.Disk(source.ID), &api.StandbyDisk{Source: source.ID})
		var err *api.Error
		if d.Volume == "" {
			d.Volume, err = createCopy(tx, vm, source, s.Node)
		} else {
			err = adjustCopy(tx, StandbyVolumeOf(tx, *d), source, s.Node)
		}
		if err != nil {
			return err
		}
		disks = append(disks, *d)
	}
	s.Disks = disks
	return nil
}

// snapshotsOutside lists the snapshots that need none of these copies.
func snapshotsOutside(all []api.Snapshot, copies []api.StandbyDisk) (rest []api.Snapshot) {
	needed := func(held api.SnapshotDisk) bool {
		return slices.ContainsFunc(copies, func(d api.StandbyDisk) bool { return d.Volume == held.VolumeID })
	}
	for _, s := range all {
		if !slices.ContainsFunc(s.Disks, needed) {
			rest = append(rest, s)
		}
	}
	return rest
}

// createCopy creates a blank volume that can take the place of source, and returns its ID.
func createCopy(tx *Tx, vm *api.VM, source *api.Volume, node string) (string, *api.Error) {
	pool := copyPool(tx, vm, source, Nodes.Get(tx, node))
	if pool == nil {
		return "", api.Errorf(api.CodeConflict, "has no usable local pool").On(api.KindNode, node)
	}
	form := asCopy(tx, successor(*source, volumeBytes(tx, source), pool.Name), vm.ID)
	if err := checkRoom(tx, pool.Name, node, form.SizeBytes); err != nil {
		return "", err
	}
	v, err := createRestored(tx, form)
	if err != nil {
		return "", err
	}
	wantReplica(tx, v, node)
	marked := *v
	marked.StandbyOf = vm.ID
	Volumes.put(tx, marked)
	return v.ID, nil
}

// asCopy is a volume under the name of a copy. No file declares it, and it is not deleted with the VM's disks.
func asCopy(r Reader, v api.Volume, vmID string) api.Volume {
	v.Name = freeVolumeName(r, v.Tenant, copyName(&v))
	v.Labels = unmanaged(v.Labels)
	v.OwnerVM = ""
	v.Protected = false
	v.Continues = ""
	v.SetAside = nil
	v.StandbyOf = vmID
	return v
}

// copyPool is the configured pool or that of the source if the node has it, or else its local pool with the most free space.
func copyPool(r Reader, vm *api.VM, source *api.Volume, n *api.Node) *api.Pool {
	names := []string{vm.Standby.Pool, source.Pool, source.DeclaredPool}
	roomiest := slices.Clone(n.Pools)
	slices.SortStableFunc(roomiest, func(a, b api.PoolStatus) int { return cmp.Compare(b.FreeBytes, a.FreeBytes) })
	for _, status := range roomiest {
		if status.Reason == "" {
			names = append(names, status.Pool)
		}
	}
	for _, name := range names {
		if pool := Pools.Get(r, name); pool != nil && pool.On(n.Name) && !pool.SeenByAll() {
			return pool
		}
	}
	return nil
}

func adjustCopy(tx *Tx, have, source *api.Volume, node string) *api.Error {
	v := *have
	if more := volumeBytes(tx, source) - plannedBytes(tx, have); more > 0 {
		if err := checkRoom(tx, v.Pool, node, more); err != nil {
			return err
		}
		v.SizeBytes = volumeBytes(tx, source)
	}
	if !strings.HasPrefix(v.Name, copyName(source)) {
		v.Name = freeVolumeName(tx, v.Tenant, copyName(source))
	}
	if v.Name != have.Name || v.SizeBytes != have.SizeBytes {
		Volumes.delete(tx, keyOf(&have.Meta))
		putRenamed(tx, v)
	}
	return nil
}

func putRenamed(tx *Tx, v api.Volume) {
	pointReplicas(tx, &v)
	Volumes.putAgain(tx, v)
}

// releaseCopyV3 deletes a copy in cluster version 3. It becomes a separate volume instead if it may hold data that no other volume has.
func releaseCopyV3(tx *Tx, d api.StandbyDisk, snapshots []api.Snapshot, keep bool) {
	have := StandbyVolumeOf(tx, d)
	if !keep && !uniqueCopy(tx, d, snapshots) {
		deleteCopy(tx, have)
		return
	}
	v := *have
	v.StandbyOf = ""
	keepSeparately(tx, Volumes.put(tx, v))
}

// uniqueCopy reports whether a copy holds snapshots or the base of a clone, or its source is unreachable.
func uniqueCopy(r Reader, d api.StandbyDisk, snapshots []api.Snapshot) bool {
	for _, s := range snapshots {
		if slices.ContainsFunc(s.Disks, func(held api.SnapshotDisk) bool { return held.VolumeID == d.Volume }) {
			return true
		}
	}
	for source := range Replicas.By(r, "of_id", d.Source) {
		unreachable := source.State == api.ReplicaLost || !nodeIsLive(r, source.Node)
		if d.Holds != "" && unreachable && !source.Delete && source.From == "" {
			return true
		}
	}
	return dependent(r, StandbyVolumeOf(r, d)) != nil
}

// trashCopiesV3 moves a complete standby to the trash in cluster version 3, which deletes the copies that it releases.
func trashCopiesV3(tx *Tx, s *api.LocalStandby) {
	if safeStandbys(tx) || standbystate.Of(s).Mixed() || CopyLost(tx, s.Disks) {
		return
	}
	for _, d := range s.Disks {
		if d.Holds != "" && !uniqueCopy(tx, d, s.Snapshots) {
			discardVolume(tx, StandbyVolumeOf(tx, d), false)
		}
	}
}

// emptyStandby releases all volumes of a standby.
func emptyStandby(tx *Tx, vm *api.VM, s *api.LocalStandby) {
	releasePrevious(tx, vm, s)
	emptyCurrent(tx, vm, s)
}

// emptyCurrent is emptyStandby without the previous copy of a standby that moves.
func emptyCurrent(tx *Tx, vm *api.VM, s *api.LocalStandby) {
	standbyContent(tx, vm, s).release(tx, s.Disks...)
	unplaceStandby(tx, s)
}

// unplaceStandby makes a standby forget its node, volumes and points.
func unplaceStandby(tx *Tx, s *api.LocalStandby) {
	if p := cmp.Or(s.Next, s.Held, s.Stored); p != nil {
		addGarbage(tx, p.Store, p.Content.DataBytes)
	}
	*s = api.LocalStandby{Meta: s.Meta, ShutDown: s.ShutDown, Unconfirmed: s.Unconfirmed, HaltedBy: s.HaltedBy, Promoted: s.Promoted,
		Previous: s.Previous}
}

// dropLocalStandby ends the standby of a VM that is being deleted.
func dropLocalStandby(tx *Tx, vmID string) {
	if vm := first(VMs.By(tx, "id_of", vmID)); vm != nil {
		endLocalStandby(tx, vm)
	}
}

func endLocalStandby(tx *Tx, vm *api.VM) {
	if row := LocalStandbys.Get(tx, vm.ID); row != nil {
		emptyStandby(tx, vm, new(*row))
		LocalStandbys.delete(tx, vm.ID)
	}
}

// evacuateStandbys comes before the removal of a node. Its standbys are then placed elsewhere.
func evacuateStandbys(tx *Tx, node string, force bool) *api.Error {
	if tx.ClusterVersion() < VersionLocalStandby {
		return nil
	}
	if err := evacuatePrevious(tx, node, force); err != nil {
		return err
	}
	for _, row := range slices.Collect(LocalStandbys.By(tx, "node", node)) {
		s := *row
		vm := VMOfStandby(tx, row)
		emptyCurrent(tx, vm, &s)
		endStandbyMove(tx, vm, &s)
		LocalStandbys.put(tx, s)
	}
	for _, store := range slices.Collect(BackupStores.By(tx, "standby_node", node)) {
		held := slices.Collect(Backups.By(tx, "store", store.Name))
		held = slices.DeleteFunc(held, func(b *api.Backup) bool { return b.State == api.BackupDeleting }) // a dead node never finishes that
		if len(held) > 0 && !force {
			what := "with writes that a failover left behind"
			if !held[0].Diverged && tx.ClusterVersion() >= Version6 {
				what = "in its store for standbys"
			}
			return api.Errorf(api.CodeConflict, "holds backup %s, %s", keyOf(&held[0].Meta), what).
				On(api.KindNode, node).Do("copy the backup to another store if you need it, and then delete it").
				Naming(api.KindBackup, keyOf(&held[0].Meta))
		}
		if len(held) > 0 {
			continue
		}
		if _, err := BackupStores.base.applyDelete(tx, Deletion{Name: store.Name, Modified: store.Modified}); err != nil {
			return err
		}
	}
	return nil
}
