package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// RollbackObstacle says what prevents a rollback to a snapshot; nil: nothing does. Lists, plans and the rollback all ask it.
// The rollback also needs the resources of the saved definition, such as quota and addresses.
func RollbackObstacle(r Reader, vm *api.VM, s *api.Snapshot) *api.Error {
	if err := savedStateObstacle(r, vm, s); err != nil {
		return err
	}
	after := RolledBack(r, vm, s)
	if err := missingReference(r, &after); err != nil {
		return invalidDefinition(err)
	}
	return strandedDisk(r, vm, s)
}

// savedStateObstacle checks that the saved disks and memory fit the VM.
func savedStateObstacle(r Reader, vm *api.VM, s *api.Snapshot) *api.Error {
	if err := sameDisks(r, vm, s); err != nil {
		return err.On(api.KindSnapshot, keyOf(&s.Meta))
	}
	if s.Memory && len(vm.Devices) > 0 {
		return deviceConflict(vm, "which the snapshot's saved memory lacks")
	}
	if err := api.Unsupported(vm.HypervisorType(), api.CapMemorySnapshot); err != nil && s.Memory {
		return err.Do("set the VM's hypervisor back to %s first", s.Definition.HypervisorType())
	}
	return nil
}

// missingReference finds an object that a definition names and that does not exist.
func missingReference(r Reader, vm *api.VM) *api.Error {
	if node := vm.Placement.Node; node != "" && Nodes.Get(r, node) == nil {
		return missing("placement.node", api.KindNode, node)
	}
	for i, d := range vm.Disks {
		if d.ReadOnly && Volumes.Get(r, api.Key(vm.Tenant, d.Volume)) == nil {
			return missing(fmt.Sprintf("disks[%d].volume", i), api.KindVolume, d.Volume)
		}
	}
	for i, n := range vm.NICs {
		if Networks.Get(r, api.Key(vm.Tenant, n.Network)) == nil {
			return missing(fmt.Sprintf("nics[%d].network", i), api.KindNetwork, n.Network)
		}
	}
	return cmp.Or(checkVMBoot(r, vm), checkISOs(r, vm), wantSecrets(r, vm), wantFirewalls(r, vm))
}

func invalidDefinition(err *api.Error) *api.Error {
	err.Message = "what the VM was then cannot be had now: " + err.Message
	return err
}

// RolledBack is the definition that a rollback stores: that of the snapshot, adapted to what has changed outside the VM.
func RolledBack(r Reader, vm *api.VM, s *api.Snapshot) api.VM {
	after := *s.Definition
	after.Meta = vm.Meta
	after.Power = vm.Power
	after.Devices = vm.Devices
	if s.Memory {
		after.Power = api.PowerOn
	}
	if r.ClusterVersion() >= Version7 {
		keepManagement(&after, vm)
	} else {
		after.Labels = s.Definition.Labels
		keepManagementOfVersion6(&after, vm)
	}
	after.Disks = slices.Clone(after.Disks)
	if r.ClusterVersion() >= Version5 {
		followKeptVolumes(r, &after, s)
		ejectDeletedISOs(r, &after)
	}
	if r.ClusterVersion() >= 3 {
		keepGrownSizes(r, vm, &after)
	}
	return after
}

// keepManagement gives a former definition of a VM the current settings that say who owns the VM, where it runs and how it is
// protected. Rollbacks and restores in place take only disks and hardware back.
//
// Apply uses the result, so a change needs a new cluster version.
func keepManagement(former, current *api.VM) {
	keepManagementOfVersion6(former, current)
	former.Labels = current.Labels
	former.Description = current.Description
	former.HA = current.HA
	former.Priority = current.Priority
	former.Group = current.Group
	former.Restart = current.Restart
	former.Placement = current.Placement
	former.NICs = slices.Clone(former.NICs)
	for i, at := range api.MatchNICs(former.NICs, current.NICs) {
		nic := &former.NICs[i]
		if at < 0 && len(nic.Firewalls) == 0 { // it was removed since, and must not become a way around the firewalls of the others
			at = slices.IndexFunc(current.NICs, func(n api.NIC) bool { return n.Network == nic.Network && len(n.Firewalls) > 0 })
			if at >= 0 {
				nic.Firewalls = current.NICs[at].Firewalls
			}
		} else if at >= 0 {
			keepFilters(nic, &current.NICs[at])
		}
	}
}

// keepFilters lets an interface that returns to another network keep its former filters there, unless it has firewalls now.
func keepFilters(former, current *api.NIC) {
	if former.Network == current.Network {
		former.AntiSpoof = current.AntiSpoof
	}
	if former.Network == current.Network || len(current.Firewalls) > 0 {
		former.Firewalls = current.Firewalls
	}
}

func keepManagementOfVersion6(former, current *api.VM) {
	former.Protected = current.Protected
	former.Snapshots = current.Snapshots
	former.Standby = current.Standby
	former.GenerationID = current.GenerationID
	former.ShutdownTimeout = current.ShutdownTimeout
	keepBackupSettings(former, current)
	keepHypervisor(former, current)
}

// followKeptVolumes names the volumes that an earlier rollback has renamed, and omits the detached disks that were deleted since.
func followKeptVolumes(r Reader, after *api.VM, s *api.Snapshot) {
	for n, held := range slices.Concat(s.Disks, s.Detached) {
		v := first(Volumes.By(r, IndexObjectID, held.VolumeID))
		i := slices.IndexFunc(after.Disks, func(d api.Disk) bool { return d.Name == held.Name })
		switch {
		case i < 0:
		case v == nil && n >= len(s.Disks):
			after.Disks = slices.Delete(after.Disks, i, i+1)
		case v == nil:
		case v.OwnerVM == "", r.ClusterVersion() >= Version7 && v.Name != after.Disks[i].Volume:
			describeAs(&after.Disks[i], api.Disk{Volume: v.Name})
		}
	}
}

func ejectDeletedISOs(r Reader, after *api.VM) {
	after.CDROMs = slices.Clone(after.CDROMs)
	for i, c := range after.CDROMs {
		if c.Image != "" && ImageFor(r, after.Tenant, c.Image) == nil {
			after.CDROMs[i].Image = ""
		}
	}
}

// keepGrownSizes lets a disk keep its declared size if the snapshot's is below that of its volume. A volume can grow without a
// change of the VM, so that size may have been outdated when the snapshot was taken.
func keepGrownSizes(r Reader, vm, after *api.VM) {
	for i, then := range after.Disks {
		volume := Volumes.Get(r, api.Key(vm.Tenant, then.Volume))
		now := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == then.Volume })
		if volume != nil && now >= 0 && then.SizeBytes > 0 && then.SizeBytes < volume.SizeBytes {
			after.Disks[i].SizeBytes = vm.Disks[now].SizeBytes
		}
	}
}

// keepingAddedDisks calls put, which stores the definition after a rollback. The VM's own volumes that this definition lacks
// survive under another name, so that the VM can get a disk with the same name again.
func keepingAddedDisks(tx *Tx, after *api.VM, put func() *api.Error) *api.Error {
	if tx.ClusterVersion() < Version5 {
		return put()
	}
	var added []*api.Volume
	for _, v := range slices.Collect(Volumes.By(tx, "owner_vm", after.ID)) {
		if !hasVolume(after, v.Name) {
			kept := *v
			kept.OwnerVM = ""
			added = append(added, Volumes.put(tx, kept))
		}
	}
	tx.assumeStopped = true // the guest may have booted from an added disk
	err := put()
	tx.assumeStopped = false
	if err != nil {
		return err
	}
	for _, v := range added {
		name := freeVolumeName(tx, v.Tenant, fmt.Sprintf("%.40s-before-rollback", v.Name))
		if err := setAside(tx, v, name); err != nil {
			return err
		}
	}
	return nil
}
