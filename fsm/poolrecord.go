package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// lastRestore is the newest restore of the cluster after which shared pools are searched for records; nil: there was none.
func lastRestore(r Reader) (last *api.Rewind) {
	for row := range rewinds.All(r) {
		if row.SearchPools {
			last = row
		}
	}
	return last
}

// PoolUnsearched reports whether a shared pool may have records that are ahead of a restored state. Nodes read them only when
// PendingRestore has ended, because a former host could change them until then.
func PoolUnsearched(r Reader, name string) bool {
	restore := lastRestore(r)
	if restore == nil {
		return false
	}
	pool := Pools.Get(r, name)
	return pool != nil && pool.SeenByAll() && !slices.Contains(restore.Searched, pool.ID)
}

// PoolSearchError says why the records of an unsearched pool cannot be read; empty: no node has reported that.
func PoolSearchError(r Reader, pool *api.Pool) string {
	if !PoolUnsearched(r, pool.Name) {
		return ""
	}
	return lastRestore(r).Unreadable[pool.ID]
}

// searchAfterActivation has the pools searched after a restore from an older version's backup. The lost cluster may have had records.
func searchAfterActivation(tx *Tx) {
	all := slices.Collect(rewinds.All(tx))
	if tx.ClusterVersion() >= Version5 && PendingRestore(tx) != nil && len(all) > 0 {
		row := *all[len(all)-1]
		row.SearchPools = true
		rewinds.put(tx, row)
	}
}

// giveUpSearches ends the wait for the pools whose records cannot be read.
func giveUpSearches(tx *Tx) {
	for pool := range Pools.All(tx) {
		if PoolSearchError(tx, pool) != "" {
			noteSearch(tx, PoolSearch{PoolID: pool.ID})
		}
	}
}

// PoolsToSearch refuses to go back to a backup while a shared pool that works may have newer disks; nil: none may.
func PoolsToSearch(r Reader) *api.Error {
	for pool := range Pools.All(r) {
		if !PoolUnsearched(r, pool.Name) {
			continue
		}
		if PendingRestore(r) != nil {
			return api.Errorf(api.CodeConflict, "the former hosts may still run VMs from pool %s", pool.Name).Do("see: debvisor health")
		}
		if usable, _ := sharedPoolState(r, pool); usable {
			return api.Errorf(api.CodeConflict, "pool %s may have newer disks, and its records have not been read yet", pool.Name).
				Do("try again in a minute; if that fails, see: debvisor health")
		}
	}
	return nil
}

// awaitsPoolSearch refuses to use a disk from before a restore of the cluster until the records of its pool are read.
func awaitsPoolSearch(r Reader, vm *api.VM) *api.Error {
	if lastRestore(r) == nil {
		return nil
	}
	for _, v := range diskVolumes(r, vm) {
		if volumeUnsearched(r, v) {
			return vmConflict(vm, "waits, because pool %s may have newer disks than the restored cluster knows", v.Pool).
				Do("see: debvisor health")
		}
	}
	return nil
}

func volumeUnsearched(r Reader, v *api.Volume) bool {
	return v != nil && PoolUnsearched(r, v.Pool) && v.Created < lastRestore(r).Created
}

// PoolSearch is the body of pool.searched.
type PoolSearch struct {
	Node   string `json:"node"`
	Epoch  uint64 `json:"epoch"`
	PoolID string `json:"pool_id"`
	Error  string `json:"error,omitzero"` // the search keeps failing
}

// ReportPoolSearch says that a node has reported all records in a shared pool that are ahead of the state.
var ReportPoolSearch = effect("pool.searched", func(tx *Tx, in PoolSearch) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	if lastRestore(tx) == nil {
		return nil
	}
	if PendingRestore(tx) != nil {
		return api.Errorf(api.CodeConflict, "the restore of the cluster is not confirmed")
	}
	noteSearch(tx, in)
	return nil
}).forAgents().from(Version5)

// noteSearch also forgets deleted pools.
func noteSearch(tx *Tx, in PoolSearch) {
	have := lastRestore(tx)
	row := *have
	row.Searched = nil
	row.Unreadable = map[string]string{}
	for pool := range Pools.All(tx) {
		switch {
		case pool.ID == in.PoolID && in.Error == "" || slices.Contains(have.Searched, pool.ID):
			row.Searched = append(row.Searched, pool.ID)
		case pool.ID == in.PoolID:
			row.Unreadable[pool.ID] = api.CleanText(in.Error, api.TextLengthMax)
		case have.Unreadable[pool.ID] != "":
			row.Unreadable[pool.ID] = have.Unreadable[pool.ID]
		}
	}
	rewinds.put(tx, row)
}

// learnForks repeats the rollbacks that a restore of the cluster has undone in the state, but not on the disks. A VM with other disks
// gets their forks with the adoption.
func learnForks(tx *Tx, record *api.VMRecord) {
	vm := RecordedVM(tx, record)
	if vm == nil || record.Foreign || DiskDifference(tx, vm, record) != "" {
		return
	}
	for _, recorded := range record.Definition.Volumes {
		for _, fork := range lastForks(recorded.Forks, api.DiskForksMax) {
			v := first(Volumes.By(tx, IndexObjectID, recorded.ID))
			if len(v.Forks) == 0 || fork.Time.After(v.Forks[len(v.Forks)-1].Time) {
				recordFork(tx, v, fork)
			}
		}
	}
}

// BackupOfUnknown finds a backup of the VM that has used a volume without a record; nil: there is none. It is not for Apply.
func BackupOfUnknown(r Reader, found api.UnknownVolume) *api.Backup {
	if !found.Record.Time.IsZero() {
		return nil
	}
	return newestBackupWith(r, found.ID)
}

func newestBackupWith(r Reader, volumeID string) (newest *api.Backup) {
	for _, id := range catalogOf(r).vms[volumeID] {
		for b := range Backups.By(r, "vm_id", id) {
			if b.DiskOfVolume(volumeID) != nil && (newest == nil || b.Time.After(newest.Time)) {
				newest = b
			}
		}
	}
	return newest
}

// UndoneBackup is the newest backup of a VM, if this cluster took it in the time that a restore has undone; otherwise nil.
func UndoneBackup(r Reader, tenant, vmID string) *api.Backup {
	if rewinds.Len(r) == 0 {
		return nil
	}
	ready := slices.DeleteFunc(BackupsOf(r, tenant, vmID), func(b *api.Backup) bool {
		return b.State != api.BackupReady || b.Plan != "" || BackupStoreStates.Get(r, b.Store).Epoch == 0
	})
	if len(ready) == 0 || !Undone(r, ready[0].Time) {
		return nil
	}
	return ready[0]
}
