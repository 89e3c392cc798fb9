package fsm

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// In cluster version 2, a restore or a failover describes every disk as a blank one of the VM's own, with a pool and a size.
// The VM's file still names an image, a source or a separate volume. Applying it gives the disk that form back, with its data.

// LostForm returns the volume of a disk that was recovered without the form that wanted describes; nil: it is no such disk.
func LostForm(r Reader, vm *api.VM, wanted api.Disk) *api.Volume {
	i := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Name == wanted.Name })
	if i < 0 {
		return nil
	}
	had := vm.Disks[i]
	swapped := wanted.Volume != "" && wanted.Volume != had.Volume
	if had.Pool == "" || had.SizeBytes == 0 || !swapped && wanted.Image == "" && wanted.Source == "" {
		return nil
	}
	v := Volumes.Get(r, api.Key(vm.Tenant, had.Volume))
	if v == nil || v.OwnerVM != vm.ID || v.Image != "" || v.Source != "" || !v.Restored() && !looksRecovered(r, vm, v) {
		return nil
	}
	named := Volumes.Get(r, api.Key(vm.Tenant, wanted.Volume))
	if swapped && named != nil && named.Created > v.Created && madeReplica(r, named) != nil && !wasSeparate(r, vm, v, wanted) {
		return nil // the user has prepared another volume since the recovery
	}
	return v
}

// looksRecovered recognizes the order in which a recovery creates the rows of a VM.
func looksRecovered(r Reader, vm *api.VM, v *api.Volume) bool {
	if v.Created == vm.Created { // the restore of a deleted VM also creates its instance
		i := Instances.Get(r, vm.ID)
		return i != nil && i.Created == vm.Created || hasOlderBackup(r, vm)
	}
	// A standby volume is older than its VM. A restore in place replaces all disks at once.
	return v.Created < vm.Created || v.Created == Volumes.Get(r, volumesOf(vm)[0]).Created
}

func hasOlderBackup(r Reader, vm *api.VM) bool {
	return slices.ContainsFunc(BackupsOf(r, vm.Tenant, vm.ID), func(b *api.Backup) bool { return b.Created < vm.Created })
}

// wasSeparate reports whether a backup from before the recovery shows the disk on the separate volume that wanted names.
func wasSeparate(r Reader, vm *api.VM, v *api.Volume, wanted api.Disk) bool {
	for b := range Backups.Prefix(r, vm.Tenant+"/") {
		if b.VMID != vm.ID && b.VM != vm.Name || b.Definition == "" || b.Created > max(v.Created, vm.Created) {
			continue
		}
		for _, d := range BackupDefinitions.Get(r, b.Definition).VM.Disks {
			if d.Name == wanted.Name && d.Volume == wanted.Volume {
				return true
			}
		}
	}
	return false
}

// regainForms gives recovered disks the form that a put describes. It returns before as if they had always had it.
func regainForms(tx *Tx, before, after *api.VM) (*api.VM, *api.Error) {
	if before == nil || tx.restoring || tx.reviving || tx.ClusterVersion() < VersionDeclaredForm {
		return before, nil
	}
	was := *before
	was.Disks = slices.Clone(was.Disks)
	after.Disks = slices.Clone(after.Disks)
	for i := range after.Disks {
		d := &after.Disks[i]
		v := LostForm(tx, &was, *d)
		if v == nil || d.Volume != v.Name && hasVolume(after, v.Name) {
			continue
		}
		if d.Volume == "" || d.Volume == v.Name {
			if err := regainOrigin(tx, v, d); err != nil {
				return nil, err
			}
		} else if err := regainName(tx, &was, v, *d); err != nil {
			return nil, err.At(fmt.Sprintf("disks[%d].volume", i))
		}
		had := &was.Disks[slices.IndexFunc(was.Disks, func(had api.Disk) bool { return had.Name == d.Name })]
		describeAs(had, *d)
		had.SizeBytes = min(d.SizeBytes, v.SizeBytes) // a larger size still grows it
		for _, s := range snapshotsOf(tx, was.ID) {
			Snapshots.put(tx, renamedSnapshot(tx, *s, &was))
		}
	}
	return &was, nil
}

func regainOrigin(tx *Tx, v *api.Volume, d *api.Disk) *api.Error {
	declared := *v
	declared.RestoredFrom = lineage(v)
	copyOrigin(&declared, &api.Volume{Image: d.Image, Source: d.Source, Clone: d.Clone, Snapshot: d.Snapshot})
	if err := declared.Validate(); err != nil {
		return api.AsError(err)
	}
	Volumes.put(tx, declared)
	d.Volume = v.Name
	return nil
}

// regainName turns the recovered volume v into the separate one that a disk names. The volume that has the name is blank
// or holds the data from before the recovery, which is kept.
func regainName(tx *Tx, vm *api.VM, v *api.Volume, d api.Disk) *api.Error {
	key := api.Key(vm.Tenant, d.Volume)
	named := Volumes.Get(tx, key)
	if named == nil {
		return missing("volume", api.KindVolume, d.Volume)
	}
	blank := named.Created == tx.Index
	failedOver := blank && v.Created < vm.Created
	if first(VMs.By(tx, "volume", key)) != nil || !failedOver && !wasSeparate(tx, vm, v, d) {
		return api.Errorf(api.CodeConflict, "volume %s of disk %s may hold recovered data that volume %s lacks", v.Name, d.Name, d.Volume).
			Do("keep it with volume = %q, and attach %s as another disk if you need it", v.Name, d.Volume)
	}
	if blank {
		markReplicas(tx, named.ID)
		Volumes.delete(tx, key)
	} else if err := setAside(tx, named, asideName(tx, named)); err != nil {
		return err
	}
	renamed, err := renameVolume(tx, v, d.Volume)
	if err != nil {
		return err
	}
	declared := successor(*named, 0, v.Pool)
	declared.Meta = renamed.Meta
	declared.Labels = named.Labels
	declared.RestoredFrom = lineage(v)
	declared.SizeBytes = v.SizeBytes
	declared.Format = v.Format
	Volumes.put(tx, declared)
	return nil
}
