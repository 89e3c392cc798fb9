package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Newest chooses a backup for each selected VM of a tenant, among those that the caller may read.
func Newest(c service.Caller, view *fsm.View, tenant string, s api.BackupSelection) api.NewestBackups {
	out, priority := api.NewestBackups{VMs: []api.NewestBackup{}}, map[string]int{}
	for _, found := range candidates(c, view, tenant) {
		vm := found.definition(view)
		switch {
		case s.VM != "" && s.VM != found.name, !api.MatchLabels(vm.Labels, s.Labels), !c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed:
		case found.nameHolder != nil:
			out.Notes = append(out.Notes, found.namesakeNotes(view, s)...)
		case s.Missing && found.vm != nil:
			if fsm.RestoreFailed(view, vm) {
				out.Notes = append(out.Notes, "the restore of vm "+vm.Name+" has failed; repeat it with --lost --replace")
			}
		case !s.Lost || found.vm != nil && fsm.AwaitsRestore(view, vm):
			priority[found.name] = vm.Priority
			out.VMs = append(out.VMs, found.choose(view, s))
		}
	}
	slices.SortFunc(out.VMs, func(a, b api.NewestBackup) int { return cmp.Or(priority[b.VM]-priority[a.VM], cmp.Compare(a.VM, b.VM)) })
	return out
}

// namesakeNotes names the backup of a deleted VM whose name another VM has taken, if the user may be looking for it.
func (c *candidate) namesakeNotes(view *fsm.View, s api.BackupSelection) []string {
	b := fsm.Backups.Get(view, api.Key(c.backups[0].Tenant, c.choose(view, s).Backup))
	holder := c.nameHolder
	switch {
	case b == nil, s.Lost && (holder.vm == nil || !fsm.AwaitsRestore(view, holder.vm)):
		return nil
	case !s.Missing && len(holder.backups) > 0 && holder.backups[0].Time.After(b.Time):
		return nil
	}
	return []string{fmt.Sprintf("another VM was named %s on %s, and is not restored; to restore it, run: "+
		"debvisor backup restore %s --name NAME", c.name, b.Time.UTC().Format(time.DateOnly), b.Name)}
}

func (c *candidate) choose(view *fsm.View, s api.BackupSelection) api.NewestBackup {
	out := api.NewestBackup{VM: c.name, Exists: c.vm != nil, VMIDs: c.ids()}
	for _, b := range c.backups {
		if s.Store != "" && s.Store != b.Store {
			continue
		}
		why := unsuitable(b, s)
		if why == "" {
			b = c.bestCopy(view, b, s)
			out.Backup = b.Name
			out.Reason = cmp.Or(c.storeWarning(view, b, s), out.Reason)
			return out
		}
		out.Reason = cmp.Or(out.Reason, "backup "+b.Name+" is skipped, because "+why)
	}
	return out
}

// bestCopy prefers a good copy of a backup in a store without known trouble, and then one whose node is reachable.
func (c *candidate) bestCopy(view *fsm.View, b *api.Backup, s api.BackupSelection) *api.Backup {
	best := b
	for _, other := range c.backups {
		if s.Store != "" || other.Manifest != b.Manifest || !other.Good() || lostStoreNode(view, other.Store) != "" {
			continue
		}
		if fsm.BackupStoreStates.Get(view, other.Store).Error == "" {
			return other
		}
		best = other
	}
	return best
}

// storeWarning names the alternative to a backup that may be gone with its node. That backup is still tried first,
// because other nodes may have the directory mounted, and an older backup loses more.
func (c *candidate) storeWarning(view *fsm.View, b *api.Backup, s api.BackupSelection) string {
	node := lostStoreNode(view, b.Store)
	if node == "" {
		return ""
	}
	warning := fmt.Sprintf("store %s is on node %s, which is unreachable", b.Store, node)
	for _, other := range c.backups {
		if unsuitable(other, s) == "" && lostStoreNode(view, other.Store) == "" {
			return fmt.Sprintf("%s; if the restore fails, repeat it with --store %s, which has a backup from %s", warning, other.Store,
				other.Time.UTC().Format(time.RFC3339))
		}
	}
	return warning
}

// lostStoreNode names the node with a store's directory if it is unreachable or removed.
func lostStoreNode(view *fsm.View, store string) string {
	name := fsm.BackupStoreStates.Get(view, store).Node
	if node := fsm.Nodes.Get(view, name); node != nil && node.Lease == api.NodeLive {
		return ""
	}
	return name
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
