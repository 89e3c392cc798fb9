package backup

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// candidate is a VM, or a deleted one, with its backups.
type candidate struct {
	vm      *api.VM // nil: it does not exist
	backups []*api.Backup
	earlier *api.Backup // of another VM that had its name
}

// Newest chooses a backup for each selected VM of a tenant, among those that the caller may read.
func Newest(c service.Caller, view *fsm.View, tenant string, s api.BackupSelection) api.NewestBackups {
	out, priority := api.NewestBackups{VMs: []api.NewestBackup{}}, map[string]int{}
	for name, found := range candidates(c, view, tenant) {
		vm := found.vm
		if vm == nil {
			vm = &fsm.BackupDefinitions.Get(view, found.backups[0].Definition).VM
		}
		switch {
		case s.VM != "" && s.VM != name, !api.MatchLabels(vm.Labels, s.Labels):
		case s.Missing && found.vm != nil, s.Lost && (found.vm == nil || !fsm.LostWithHost(view, vm)):
		case c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed:
			priority[name] = vm.Priority
			out.VMs = append(out.VMs, found.choose(view, name, s))
		}
	}
	slices.SortFunc(out.VMs, func(a, b api.NewestBackup) int { return cmp.Or(priority[b.VM]-priority[a.VM], cmp.Compare(a.VM, b.VM)) })
	return out
}

// candidates groups backups by the name of their VM, newest first. A name belongs to the VM that has it, or had it last.
func candidates(c service.Caller, view *fsm.View, tenant string) map[string]*candidate {
	byName := map[string]*candidate{}
	for vm := range fsm.VMs.Prefix(view, tenant+"/") {
		if !fsm.IsTestVM(view, vm) {
			byName[vm.Name] = &candidate{vm: vm}
		}
	}
	backups := slices.DeleteFunc(slices.Collect(fsm.Backups.Prefix(view, tenant+"/")), func(b *api.Backup) bool {
		runsElsewhere := fsm.Standbys.Get(view, b.VMID) != nil
		return b.State != api.BackupReady || runsElsewhere || !c.Decide(authz.Read, api.KindBackup, &b.Meta).Allowed
	})
	slices.SortFunc(backups, func(a, b *api.Backup) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.Created, b.Created)) })
	byID := map[string]*candidate{}
	for _, b := range backups {
		if byID[b.VMID] == nil {
			byID[b.VMID] = candidateOf(view, b, byName)
		}
		byID[b.VMID].backups = append(byID[b.VMID].backups, b)
	}
	return byName
}

func candidateOf(view *fsm.View, b *api.Backup, byName map[string]*candidate) *candidate {
	if vm := fsm.VMOfBackup(view, b); vm != nil {
		return byName[vm.Name]
	}
	name, deleted := fsm.LastVMName(view, b), &candidate{}
	if later := byName[name]; later != nil {
		later.earlier = cmp.Or(later.earlier, b)
	} else {
		byName[name] = deleted
	}
	return deleted
}

func (c *candidate) choose(view *fsm.View, name string, s api.BackupSelection) api.NewestBackup {
	out := api.NewestBackup{VM: name, Exists: c.vm != nil}
	for _, b := range c.backups {
		if s.Store != "" && s.Store != b.Store {
			continue
		}
		why := unsuitable(b, s)
		if why == "" {
			out.Backup = c.bestCopy(view, b, s).Name
			return out
		}
		out.Reason = cmp.Or(out.Reason, "backup "+b.Name+" is skipped, because "+why)
	}
	if out.Reason == "" && c.earlier != nil {
		out.Reason = "backup " + c.earlier.Name + " is of another VM that had this name"
	}
	return out
}

// bestCopy prefers a good copy of a backup in a store without known trouble.
func (c *candidate) bestCopy(view *fsm.View, b *api.Backup, s api.BackupSelection) *api.Backup {
	for _, other := range c.backups {
		state := fsm.BackupStoreStates.Get(view, other.Store)
		node := fsm.Nodes.Get(view, state.Node)
		healthy := state.Error == "" && (state.Node == "" || node != nil && node.Lease == api.NodeLive)
		if s.Store == "" && other.Manifest == b.Manifest && other.Good() && healthy {
			return other
		}
	}
	return b
}

func unsuitable(b *api.Backup, s api.BackupSelection) string {
	switch {
	case b.Safety:
		return "it holds what a restore replaced"
	case b.Diverged:
		return "it holds what a forced failover left behind"
	case !b.Good() && !s.Damaged:
		return "it is damaged"
	}
	return ""
}
