package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// A rollback takes a safety snapshot of the disks that it overwrites. The disks that it detaches keep their data, so the snapshot
// only lists them. It then depends on no volume outside the VM, and can follow the VM to another node and into the trash.

// detachedDisks lists the disks that a VM loses when it gets the definition after.
func detachedDisks(r Reader, vm, after *api.VM) (detached []api.SnapshotDisk) {
	if r.ClusterVersion() < Version7 {
		return nil
	}
	for _, d := range vm.Disks {
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); v != nil && !hasVolume(after, d.Volume) {
			detached = append(detached, api.SnapshotDisk{Name: d.Name, Volume: v.Name, VolumeID: v.ID, SizeBytes: v.SizeBytes})
		}
	}
	return detached
}

// strandedDisk refuses a rollback that would attach a volume which the VM's node does not have.
func strandedDisk(r Reader, vm *api.VM, s *api.Snapshot) *api.Error {
	i := Instances.Get(r, vm.ID)
	for _, d := range s.Detached {
		v := first(Volumes.By(r, IndexObjectID, d.VolumeID))
		if i == nil || i.Owner == "" || !localVolume(r, v) || Replicas.Get(r, api.ReplicaName(v.ID, i.Owner)) != nil {
			continue
		}
		if stored := first(Replicas.By(r, "of_id", v.ID)); stored != nil {
			return api.Errorf(api.CodeConflict, "disk %s (volume %s) is stored on node %s", d.Name, v.Name, stored.Node).
				On(api.KindSnapshot, keyOf(&s.Meta)).
				Do("move the volume to a shared pool, or migrate the VM back: debvisor vm migrate %s --to %s --copy-storage", vm.Name, stored.Node)
		}
	}
	return nil
}

// reclaimDisks undoes keepingAddedDisks after a rollback to a safety snapshot: the volumes that were the VM's own become that again.
// One that cannot have its former name stays attached as a separate volume.
func reclaimDisks(tx *Tx, s *api.Snapshot) {
	for _, detached := range s.Detached {
		vm := *VMs.Get(tx, api.Key(s.Tenant, s.VM))
		then, _ := s.Definition.Disk(detached.Name)
		v := first(Volumes.By(tx, IndexObjectID, detached.VolumeID))
		i := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return v != nil && d.Name == detached.Name && d.Volume == v.Name })
		name := vm.Name + "-" + detached.Name
		wasOwn := then.SizeBytes > 0 || then.Image != "" || then.Source != ""
		if i < 0 || !wasOwn || v.OwnerVM != "" || Volumes.Get(tx, api.Key(vm.Tenant, name)) != nil {
			continue
		}
		own, err := renameVolume(tx, v, name)
		if err != nil {
			continue
		}
		own.OwnerVM = vm.ID
		Volumes.put(tx, own)
		then.Volume = name
		vm.Disks = slices.Clone(vm.Disks)
		describeAs(&vm.Disks[i], then)
		VMs.put(tx, vm)
	}
}

// withJobSafety gives the rollback of a job a safety snapshot, unless the job opts out with safety = "false". A job has given its
// consent when it was saved, so its rollback also runs if none can be taken.
func withJobSafety(tx *Tx, task TaskSubmit, action *api.JobAction, name string) TaskSubmit {
	wanted := action.Args["safety"]
	if task.Verb != api.TaskSnapshotRevert || tx.ClusterVersion() < Version7 || wanted != "" && wanted != "false" {
		return task
	}
	task.Args = encodeArgs(api.SnapshotRevertArgs{Name: action.Args["name"]})
	safe := task
	safe.Args = encodeArgs(api.SnapshotRevertArgs{Name: action.Args["name"], Safety: name})
	refusal := tx.trial(func(tx *Tx) *api.Error {
		if _, err := submitTask(tx, safe); err != nil {
			return err
		}
		return checkGrowth(tx)
	})
	if wanted == "false" || refusal != nil {
		return task
	}
	return safe
}
