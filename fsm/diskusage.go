package fsm

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
)

// allPools is the key of the total in a diskSpace.
const allPools = ""

// diskSpace is what rows count against disk quotas, by pool.
type diskSpace map[string]api.SpaceUsage

func (s diskSpace) add(usage api.SpaceUsage, by int64, pools ...string) {
	for _, pool := range pools {
		sum := s[pool]
		sum.Add(usage, by)
		s[pool] = sum
	}
}

// count takes an object in (by 1) or out (by -1).
func (s diskSpace) count(r Reader, object api.Object, by int64) {
	switch o := object.(type) {
	case *api.Volume:
		s.add(api.SpaceUsage{VolumeBytes: countedBytes(r, o)}, by, allPools, o.Pool)
	case *api.Image:
		s.add(api.SpaceUsage{ImageBytes: imageBytes(r, o)}, by, allPools, DefaultPool)
	case *api.Snapshot:
		s.countSnapshot(r, o, by, false)
	case *api.TrashItem:
		if o.Volume != nil && !o.Empty {
			s.add(api.SpaceUsage{TrashBytes: countedBytes(r, o.Volume)}, by, allPools, o.Volume.Pool)
		}
		for i := range o.Snapshots {
			s.countSnapshot(r, &o.Snapshots[i], by, true)
		}
	case *api.Task:
		s.countTask(r, o, by)
	}
}

func countedBytes(r Reader, v *api.Volume) int64 {
	if exemptFromQuota(v) {
		return 0
	}
	bytes := BilledBytes(r, v)
	if image := ImageFor(r, v.Tenant, v.Image); bytes == 0 && image != nil {
		return ImageDiskBytes(r, image)
	}
	return bytes
}

// imageBytes is the length of an image's file, as far as it is known.
func imageBytes(r Reader, image *api.Image) int64 {
	bytes := cmp.Or(image.SizeBytes, image.SourceBytes)
	for stored := range Replicas.By(r, "of_id", image.ID) {
		bytes = max(bytes, stored.FileBytes)
	}
	return bytes
}

// dataBytes is the data that a volume holds, as its node has last measured it.
func dataBytes(r Reader, v *api.Volume) int64 {
	stored := cmp.Or(madeReplica(r, v), &api.Replica{})
	return min(stored.UsedBytes, stored.SizeBytes)
}

// countSnapshot counts all data that a snapshot holds, because the guest may overwrite all of it.
func (s diskSpace) countSnapshot(r Reader, snapshot *api.Snapshot, by int64, trashed bool) {
	memory := snapshot.SizeBytes
	if snapshot.State == api.SnapshotCreating && snapshot.Memory && snapshot.Definition != nil {
		memory = snapshot.Definition.MemoryBytes
	}
	for _, d := range snapshot.Disks {
		v := first(Volumes.By(r, "id_of", d.VolumeID))
		item := TrashOf(r, api.KindVolume, snapshot.Tenant, d.VolumeID)
		if item != nil {
			v = item.Volume
		}
		if v == nil {
			continue
		}
		usage := api.SpaceUsage{SnapshotBytes: d.DataBytes + memory}
		if trashed || item != nil {
			usage = api.SpaceUsage{TrashBytes: usage.SnapshotBytes}
		}
		s.add(usage, by, allPools, v.Pool)
		memory = 0
	}
}

// countTask counts the room that an unfinished task is going to take.
func (s diskSpace) countTask(r Reader, t *api.Task, by int64) {
	if t.Ended() {
		return
	}
	if v := Volumes.Get(r, t.Object); v != nil && t.Verb == api.TaskMoveVolume {
		var args api.VolumeMove
		if argsOf(t, &args) == nil && args.Pool != v.Pool {
			s.add(api.SpaceUsage{VolumeBytes: countedBytes(r, v)}, by, args.Pool)
		}
	}
	if vm := VMs.Get(r, t.Object); vm != nil && t.Verb == api.TaskTemplate {
		args, _ := templateArgs(t)
		disk, _ := vm.Disk(args.Disk)
		if v := Volumes.Get(r, api.Key(vm.Tenant, disk.Volume)); v != nil {
			s.add(api.SpaceUsage{ImageBytes: dataBytes(r, v)}, by, allPools, DefaultPool)
		}
	}
}

// spaceOf reads the rows of these tenants, and no others.
func spaceOf(r Reader, tenants ...string) diskSpace {
	s := diskSpace{}
	for _, tenant := range tenants {
		for v := range Volumes.Prefix(r, tenant+"/") {
			s.count(r, v, 1)
		}
		for image := range Images.Prefix(r, tenant+"/") {
			s.count(r, image, 1)
		}
		for snapshot := range Snapshots.Prefix(r, tenant+"/") {
			s.count(r, snapshot, 1)
		}
		for item := range Trash.Prefix(r, tenant+"/") {
			s.count(r, item, 1)
		}
		for t := range Tasks.By(r, "active_in", tenant) {
			s.count(r, t, 1)
		}
	}
	return s
}

// SpaceUsageOf is what counts against the disk quotas of these tenants: in all, and in each pool that they use.
func SpaceUsageOf(r Reader, tenants ...string) (total api.SpaceUsage, pools map[string]api.SpaceUsage) {
	pools = spaceOf(r, tenants...)
	total = pools[allPools]
	delete(pools, allPools)
	return total, pools
}
