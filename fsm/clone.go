package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// settleClone checks what a new volume is cloned from, gives it the size of its
// source, and asks the node that has the source to make it.
func settleClone(tx *Tx, v *api.Volume) *api.Error {
	key := api.Key(v.Tenant, v.Source)
	source := Volumes.Get(tx, key)
	if source == nil {
		return missing("source", api.KindVolume, v.Source)
	}
	if err := volumeComplete(tx, source); err != nil {
		return err.At("source")
	}
	if err := notMigrating(tx, source); err != nil {
		return err.At("source")
	}
	if v.Snapshot != "" {
		if err := checkMoment(tx, source, v.Snapshot); err != nil {
			return err
		}
	} else if vm := VolumeUser(tx, source); vm != nil {
		return api.Errorf(api.CodeConflict, "%s is in use by vm %s, which is not off", v.Source, vm.Name).
			Do("name a snapshot of it, or stop the VM first: debvisor vm stop %s", vm.Name).At("source").
			Naming(api.KindVM, keyOf(&vm.Meta))
	} else if redirect := VolumeRedirect(tx, source); redirect != nil {
		return RedirectRefusal(source, redirect).At("source")
	}
	made := madeReplica(tx, source)
	if made == nil {
		return api.Errorf(api.CodeConflict, "%s has not been made yet", v.Source).Do("wait until its replica is ready").At("source")
	}
	have := volumeBytes(tx, source)
	if v.SizeBytes == 0 {
		v.SizeBytes = have
	}
	if v.SizeBytes < have {
		return api.Invalid("size_bytes", "is %d (%s), less than the source has", v.SizeBytes, api.FormatSize(v.SizeBytes)).
			Allow("%d (%s) or more, or nothing for the source's own", have, api.FormatSize(have))
	}
	if v.Clone == api.CloneLinked {
		if err := checkLinked(tx, v, source); err != nil {
			return err
		}
	}
	node := cloneNode(tx, source, made)
	if pool := Pools.Get(tx, v.Pool); !pool.On(node) {
		return api.Invalid("pool", "%s is not on node %s, which has the source", v.Pool, node).Do("clone within pool %s and move the clone", source.Pool)
	}
	if v.Node != "" && v.Node != node {
		return api.Invalid("node", "is %s, and the source is on %s", v.Node, node).Allow("leave it out, or %s", node)
	}
	if v.Clone != api.CloneLinked {
		if err := checkRoom(tx, v.Pool, node, made.UsedBytes); err != nil {
			return err
		}
	}
	wantReplica(tx, v, node)
	return nil
}

// checkLinked refuses a clone that could not share what its source holds.
func checkLinked(tx *Tx, v, source *api.Volume) *api.Error {
	if v.Pool != source.Pool {
		return api.Invalid("clone", "is linked, and the source lies in pool %s, not %s", source.Pool, v.Pool).Allow("full, or the same pool")
	}
	pool := Pools.Get(tx, source.Pool)
	if pool != nil && pool.SAN != nil {
		return api.Invalid("clone", "cannot be linked, because the volumes of SAN pool %s share no data", pool.Name).Allow(api.CloneFull)
	}
	if pool != nil && !pool.Files() {
		return nil
	}
	if source.Format == api.FormatRaw || v.Format == api.FormatRaw {
		return api.Invalid("clone", "is linked, and raw files share nothing").Allow(api.CloneFull)
	}
	if v.Snapshot != "" {
		return api.Invalid("clone", "is linked, and what %s was at a snapshot lies within its file, which a clone cannot share", v.Source).
			Allow(api.CloneFull).Do("make a full clone, or stop the VM and clone it as it is then")
	}
	if s := snapshotWithin(tx, source); s != nil { // the base would take them
		return api.Errorf(api.CodeConflict, "%s holds snapshot %s, which a linked clone would take from it", v.Source, s.Name).
			Do("make a full clone, or delete its snapshots first").At("source").Naming(api.KindSnapshot, keyOf(&s.Meta))
	}
	return nil
}

// checkMoment refuses a snapshot that the volume cannot be copied at.
func checkMoment(tx *Tx, source *api.Volume, name string) *api.Error {
	s := Snapshots.Get(tx, api.Key(source.Tenant, name))
	if named := (api.Snapshot{Meta: api.Meta{Name: name}}); s == nil && tx.planning && named.ForCopy() {
		return nil // a client plans its copy before it takes the temporary snapshot
	}
	if s == nil {
		return missing("snapshot", api.KindSnapshot, name)
	}
	i := slices.IndexFunc(s.Disks, func(d api.SnapshotDisk) bool { return d.VolumeID == source.ID })
	switch {
	case s.State != api.SnapshotReady:
		return api.Errorf(api.CodeConflict, "%s is %s", name, s.State).Do("wait until it is ready, or take another one").At("snapshot")
	case i < 0:
		return api.Invalid("snapshot", "%s does not hold volume %s", name, source.Name)
	case s.Disks[i].SizeBytes != source.SizeBytes && tx.ClusterVersion() < VersionLastingSnapshots:
		return api.Errorf(api.CodeConflict, "%s was taken before volume %s was grown", name, source.Name).Do("take another snapshot").At("snapshot")
	}
	return nil
}

// copiedFrom is what is being copied as it was at the snapshot: a volume, or a
// task that makes an image; empty: nothing is.
func copiedFrom(tx *Tx, s *api.Snapshot) (by, volumeKey string) {
	for _, d := range s.Disks {
		v := first(Volumes.By(tx, "id_of", d.VolumeID))
		if v == nil {
			continue
		}
		for clone := range Volumes.By(tx, "source", api.Key(v.Tenant, v.Name)) {
			if clone.Snapshot == s.Name && awaitsSource(tx, clone) {
				return "volume " + clone.Name, keyOf(&clone.Meta)
			}
		}
	}
	for t := range Tasks.By(tx, "object", api.KindVM+"/"+api.Key(s.Tenant, s.VM)) {
		if t.Verb != api.TaskTemplate || t.Ended() {
			continue
		}
		if args, err := templateArgs(t); err == nil && api.SnapshotName(s.VM, args.Snapshot) == s.Name {
			return "task " + t.Name, ""
		}
	}
	return "", ""
}

// snapshotWithin is a snapshot that lies within the volume; nil: there is none.
func snapshotWithin(r Reader, v *api.Volume) *api.Snapshot {
	return first(slices.Values(SnapshotsIn(r, v)))
}

// SnapshotsIn lists the snapshots that are stored in a volume, by name.
func SnapshotsIn(r Reader, v *api.Volume) []*api.Snapshot {
	return slices.Collect(Snapshots.By(r, "volume_id", api.Key(v.Tenant, v.ID)))
}

func snapshotVolumeIDs(s *api.Snapshot) (ids []string) {
	for _, d := range s.Disks {
		ids = append(ids, api.Key(s.Tenant, d.VolumeID))
	}
	return ids
}

// VolumeUser is a VM whose guest may write to the volume now; nil: there is
// none.
func VolumeUser(r Reader, v *api.Volume) *api.VM {
	for vm := range VMs.By(r, "volume", api.Key(v.Tenant, v.Name)) {
		i := Instances.Get(r, vm.ID)
		if vm.On() || i != nil && i.Owner != "" && i.State != api.InstanceStopped && i.State != api.InstanceAssigned {
			return vm
		}
	}
	return nil
}

// madeReplica is a copy of the volume that is ready.
func madeReplica(r Reader, v *api.Volume) *api.Replica {
	for made := range Replicas.By(r, "of_id", v.ID) {
		if made.State == api.ReplicaReady && !made.Delete && made.From == "" {
			return made
		}
	}
	return nil
}

// cloneNode is where a clone is made: with the source's guest, so that one
// agent sees to both, or where the source was made.
func cloneNode(tx *Tx, source *api.Volume, made *api.Replica) string {
	if pool := Pools.Get(tx, source.Pool); pool == nil || !pool.SeenByAll() {
		return made.Node
	}
	for vm := range VMs.By(tx, "volume", api.Key(source.Tenant, source.Name)) {
		if i := Instances.Get(tx, vm.ID); i != nil && i.Owner != "" {
			return i.Owner
		}
	}
	return made.Node
}

// dependent is a volume that cannot do without this one: a linked clone, or one
// that is still being copied.
func dependent(tx Reader, source *api.Volume) *api.Volume {
	for v := range Volumes.By(tx, "source", api.Key(source.Tenant, source.Name)) {
		if v.Clone == api.CloneLinked && !v.Whole || awaitsSource(tx, v) {
			return v
		}
	}
	return nil
}

// cloned reports whether the volume was made as a linked clone.
func cloned(v *api.Volume) bool {
	return !v.Restored() && (v.Image != "" || v.Clone == api.CloneLinked)
}

// basisExists reports whether there still is what a linked clone was made of.
func basisExists(tx *Tx, v *api.Volume) bool {
	if v.Image != "" {
		return ImageFor(tx, v.Tenant, v.Image) != nil
	}
	return Volumes.Get(tx, api.Key(v.Tenant, v.Source)) != nil
}
