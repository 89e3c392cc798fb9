package fsm

import "github.com/debvisor/debvisor/api"

// A live restore lets a guest use a volume that is still being filled. The replica is ready from the start, and the
// VolumeRestore row stays until the node reports the volume as filled. Until then only that guest may use the volume.

// RestoresLive reports whether a guest may use the volume although it is not complete.
func RestoresLive(r Reader, volumeID string) bool {
	row := VolumeRestores.Get(r, volumeID)
	return row != nil && row.Live
}

// volumeComplete refuses work that needs all of a volume that is being imported, or restored live.
func volumeComplete(r Reader, v *api.Volume) *api.Error {
	if v != nil && v.Import != nil {
		return importIncomplete(v)
	}
	if v == nil || !RestoresLive(r, v.ID) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "volume %s is still being restored from a backup", v.Name).
		Do("wait until it is complete: debvisor volume show %s", v.Name)
}

// disksComplete is volumeComplete for the disks of a VM, except those that kept has too. kept may be nil.
func disksComplete(r Reader, vm, kept *api.VM) *api.Error {
	for _, d := range vm.Disks {
		if err := volumeComplete(r, Volumes.Get(r, api.Key(vm.Tenant, d.Volume))); err != nil && !hasVolume(kept, d.Volume) {
			return err
		}
	}
	return nil
}

// checkLivePool refuses a live restore to a pool whose volumes are not files of one node.
func checkLivePool(r Reader, name string) *api.Error {
	if pool := Pools.Get(r, name); pool == nil || pool.Driver == api.PoolDir && !pool.SeenByAll() {
		return nil // a missing pool is reported with the volume
	}
	return api.Invalid("live", "needs a local directory pool, and pool %s is not one", name).
		Do("restore with --pool to a local directory pool, then run: debvisor volume move VOLUME --pool %s", name)
}
