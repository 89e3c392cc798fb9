package adoption

import (
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	formerUsersMax = 8 // named for one volume
	compareDisks   = "Stop the VM, adopt the volume into the VM's tenant, and attach it to compare the data. If it is newer, " +
		"attach it in place of the VM's present disk. Keep both disks until then."
)

// formerUsers returns a function that lists the keys of the VMs which may have used a volume without a record: by its tags, by a
// backup that holds it, or else by the safety backups which show that a restore has replaced a disk in its pool.
func formerUsers(view *fsm.View) func(api.UnknownVolume) []string {
	replaced := sync.OnceValue(func() map[string][]string {
		byPool := map[string][]string{}
		for vm := range fsm.VMs.All(view) {
			if b := fsm.UndoneBackup(view, vm.Tenant, vm.ID); b != nil && b.Safety {
				for _, d := range b.Disks {
					byPool[d.Pool] = slices.Compact(append(byPool[d.Pool], api.Key(vm.Tenant, vm.Name)))
				}
			}
		}
		return byPool
	})
	return func(found api.UnknownVolume) []string {
		switch b := fsm.BackupOfUnknown(view, found); {
		case !found.Record.Time.IsZero() || fsm.OpenRecordWith(view, found.ID) != nil || fsm.Superseded(view, found):
			return nil
		case found.Record.VM != "":
			return []string{api.Key(found.Record.Tenant, found.Record.VM)}
		case b != nil:
			return []string{api.Key(b.Tenant, b.VM)}
		}
		keys := replaced()[found.Pool]
		return keys[:min(len(keys), formerUsersMax)]
	}
}

// unrecorded warns of the unknown volumes for which no VM is known to wait.
func (n notes) unrecorded() {
	usersOf := formerUsers(n.Before)
	for _, found := range fsm.UnknownVolumes(n.Before) {
		if !found.Record.Time.IsZero() || fsm.OpenRecordWith(n.Before, found.ID) != nil {
			continue
		}
		n.vms = usersOf(found)
		exists := func(key string) bool { return fsm.VMs.Get(n.Before, key) != nil }
		if len(n.vms) > 0 && !slices.ContainsFunc(n.vms, exists) {
			n.add("the unknown volume %s may belong to vm %s, which the restored cluster lacks[[; afterward see: %s]]", found.ID,
				strings.Join(n.vms, " or "), cmdline.New("health"))
		} else if len(n.vms) > 0 {
			n.warn("the unknown volume %s in pool %s may be a newer disk of vm %s; stop that VM first[[, and afterward see: %s]]", found.ID,
				found.Pool, strings.Join(n.vms, " or "), cmdline.New("health"))
		} else if !fsm.PoolUnsearched(n.Before, found.Pool) {
			n.warn("the unknown volume %s on node %s may be a newer disk of a VM (%s); attach every backup store first, which may name it",
				found.ID, found.Node, describe(n.Before, found))
		}
	}
}
