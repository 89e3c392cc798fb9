package backup

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// candidate is a VM, or a deleted one, with its backups.
type candidate struct {
	name       string        // current or last known
	vm         *api.VM       // nil: it does not exist
	backups    []*api.Backup // newest first
	nameHolder *candidate    // the VM that has this name now, or had it later; nil: none
	inventory  *inventory.Inventory
	descent    *fsm.Descent // set by choose
}

func (c *candidate) definition(view *fsm.View) *api.VM {
	if c.vm != nil {
		return c.vm
	}
	return &fsm.BackupDefinitions.Get(view, c.backups[0].Definition).VM
}

func (c *candidate) volumes(view *fsm.View) (volumes []*api.Volume) {
	for _, d := range cmp.Or(c.vm, &api.VM{}).Disks {
		if v := fsm.Volumes.Get(view, api.Key(c.vm.Tenant, d.Volume)); v != nil {
			volumes = append(volumes, v)
		}
	}
	return volumes
}

func (c *candidate) ids() (ids []string) {
	if c.vm != nil {
		ids = append(ids, c.vm.ID)
	}
	for _, b := range c.backups {
		if !slices.Contains(ids, b.VMID) {
			ids = append(ids, b.VMID)
		}
	}
	return ids
}

// grouping sorts the backups of a tenant by VM.
type grouping struct {
	view   *fsm.View
	known  *inventory.Inventory
	all    []*candidate
	byName map[string]*candidate
	byID   map[string]*candidate
	byDisk map[fsm.DiskIdentity]string // ID of the deleted VM that had a disk next
}

// candidates lists the VMs of a tenant, and the deleted ones with a backup that the caller may read.
func candidates(c service.Caller, view *fsm.View, tenant string) []*candidate {
	g := grouping{view: view, byName: map[string]*candidate{}, byID: map[string]*candidate{}, byDisk: map[fsm.DiskIdentity]string{}}
	g.known = inventory.New(view, c.Now())
	for vm := range fsm.VMs.Prefix(view, tenant+"/") {
		if !fsm.IsTestVM(view, vm) {
			g.add(vm.Name, vm)
		}
	}
	backups := slices.DeleteFunc(slices.Collect(fsm.Backups.Prefix(view, tenant+"/")), func(b *api.Backup) bool {
		runsElsewhere := fsm.Standbys.Get(view, b.VMID) != nil
		return b.State != api.BackupReady || runsElsewhere || !c.Decide(authz.Read, api.KindBackup, &b.Meta).Allowed
	})
	slices.SortFunc(backups, func(a, b *api.Backup) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.Created, b.Created)) })
	for _, b := range backups {
		if g.byID[b.VMID] == nil {
			g.byID[b.VMID] = g.candidateOf(b)
		}
		g.byID[b.VMID].backups = append(g.byID[b.VMID].backups, b)
	}
	return g.all
}

func (g *grouping) add(name string, vm *api.VM) *candidate {
	added := &candidate{name: name, vm: vm, nameHolder: g.byName[name], inventory: g.known}
	if added.nameHolder == nil {
		g.byName[name] = added
	}
	g.all = append(g.all, added)
	return added
}

// candidateOf takes the newest backup of each ID, newest first.
func (g *grouping) candidateOf(b *api.Backup) *candidate {
	if vm := fsm.VMOfBackup(g.view, b); vm != nil {
		return g.byName[vm.Name]
	}
	var successor *candidate
	for _, disk := range fsm.IdentifyingDisks(g.view, b) {
		if next := g.byDisk[disk]; next != "" && g.beginsAfter(next, b) {
			successor = g.byID[next]
		}
		g.byDisk[disk] = b.VMID
	}
	if successor != nil {
		return successor
	}
	return g.add(fsm.LastVMName(g.view, b), nil)
}

// beginsAfter reports whether all backups of a VM are newer than b. Otherwise both VMs have existed at the same time.
func (g *grouping) beginsAfter(vmID string, b *api.Backup) bool {
	all := fsm.BackupsOf(g.view, b.Tenant, vmID)
	return all[len(all)-1].Time.After(b.Time)
}
