package fsm

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// followDescent runs after every accepted entry. It gives a backup the forks that have changed its descent. They reach its store with
// its hold, so they outlast the cluster although no later backup records them.
func followDescent(tx *Tx) {
	if tx.ClusterVersion() < Version5 || Backups.Len(tx) == 0 {
		return
	}
	seen := map[string]bool{}
	for _, c := range tx.changes {
		vm := vmWithNewDescent(tx, c)
		if vm == nil || seen[vm.ID] {
			continue
		}
		seen[vm.ID] = true
		for _, id := range forkedIDs(tx, vm) {
			backups, d := backupsWithDescent(tx, vm.Tenant, id)
			for _, b := range backups {
				noteForks(tx, d, b)
			}
		}
	}
}

// vmWithNewDescent is the VM to which a change may have added a fork or a backup; nil: there is none.
func vmWithNewDescent(tx *Tx, c change) *api.VM {
	switch c.kind {
	case api.KindVolume:
		return first(VMs.By(tx, "volume", c.key))
	case VolumeRestores.Kind():
		if v := first(Volumes.By(tx, IndexObjectID, c.key)); v != nil {
			return first(VMs.By(tx, "volume", keyOf(&v.Meta)))
		}
	case api.KindBackup:
		if b := Backups.Get(tx, c.key); b != nil && b.State == api.BackupReady && b.LaterForks == nil {
			return first(VMs.By(tx, IndexObjectID, b.VMID))
		}
	}
	return nil
}

// forkedIDs is empty for a VM without forks. Otherwise it has the VM's ID, and those in the backups from which it was restored.
func forkedIDs(r Reader, vm *api.VM) (ids []string) {
	for _, forks := range NewDescent(r, vm, nil).forks {
		ids = append(ids, vm.ID)
		for _, f := range forks {
			name, restored := strings.CutPrefix(f.Source, api.CopyBackup+"/")
			if b := Backups.Get(r, api.Key(vm.Tenant, name)); b != nil && restored && f.Lineage == "" {
				ids = append(ids, b.VMID)
			}
		}
	}
	return sortedUnion(ids)
}

func noteForks(tx *Tx, d *Descent, row *api.Backup) {
	if row.State != api.BackupReady || row.Diverged {
		return
	}
	b := *row
	for _, disk := range b.Disks {
		id, instant := d.Held(row, disk)
		is := api.DescentAt(d.forks[id], instant)
		was := api.DescentAt(b.LaterForks.Of(disk.Name), instant)
		if is != was && (api.Abandoned(is) || api.Abandoned(was) && is == api.DescentAncestor) {
			addForks(&b, disk.Name, d.forks[id])
		}
	}
	if !b.LaterForks.Equal(row.LaterForks) {
		Backups.put(tx, b)
	}
}

// addStoredForks gives a backup the later forks that its store has.
func addStoredForks(tx *Tx, b *api.Backup, stored *api.BackupForks) {
	for _, disk := range b.Disks {
		addForks(b, disk.Name, forksUntil(stored.Of(disk.Name), tx.Time))
	}
}

// addForks adds to the later forks of a disk in a backup.
func addForks(b *api.Backup, disk string, forks []api.DiskFork) {
	later := slices.DeleteFunc(mergeForks(b.LaterForks.Of(disk), forks), func(f api.DiskFork) bool { return f.Time.Before(b.Time) })
	if len(later) == 0 {
		return
	}
	disks := map[string][]api.DiskFork{}
	if b.LaterForks != nil {
		maps.Copy(disks, b.LaterForks.Disks)
	}
	disks[disk] = lastForks(later, api.DiskForksMax)
	b.LaterForks = &api.BackupForks{Disks: disks}
}
