package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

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
	if s.Lost || s.Missing {
		out.Notes = append(out.Notes, readOnlyStoreNotes(c, view)...)
	}
	slices.SortFunc(out.VMs, func(a, b api.NewestBackup) int { return cmp.Or(priority[b.VM]-priority[a.VM], cmp.Compare(a.VM, b.VM)) })
	return out
}

// namesakeNotes names the backup of a deleted VM whose name another VM has taken, if the user may be looking for it.
func (c *candidate) namesakeNotes(view *fsm.View, s api.BackupSelection) []string {
	b := fsm.Backups.Get(view, api.Key(c.backups[0].Tenant, c.choose(view, s).Backup))
	holder := c.nameHolder
	if b == nil || s.Lost && (holder.vm == nil || !fsm.AwaitsRestore(view, holder.vm)) {
		return nil
	}
	which := "a later"
	if holder.vm == nil || holder.vm.CreatedAt.After(b.Time) || len(holder.backups) > 0 && holder.backups[0].Time.After(b.Time) {
		if !s.Missing && len(holder.backups) > 0 {
			return nil
		}
		which = "an earlier"
	}
	return []string{fmt.Sprintf("%s VM was also named %s, and is omitted; to restore its backup of %s, run: "+
		"debvisor backup restore %s --name NAME", which, c.name, timeText(b.Time), b.Name)}
}

func (c *candidate) choose(view *fsm.View, s api.BackupSelection) api.NewestBackup {
	out := api.NewestBackup{VM: c.name, Exists: c.vm != nil, VMIDs: c.ids()}
	b, skipped := c.newestSuitable(view, s)
	reasons := []string{skipped}
	replicated, newer := c.replicationWarning(view, b)
	if b != nil && (!newer || !s.Lost) {
		out.Backup = b.Name
		reasons = append(reasons, c.storeWarning(view, b, s), c.rollbackWarning(view, b))
	}
	reasons = append(reasons, replicated)
	out.Reason = strings.Join(slices.DeleteFunc(reasons, func(text string) bool { return text == "" }), "; ")
	return out
}

// newestSuitable returns nil if no backup is suitable. skipped names the newest one that is not.
func (c *candidate) newestSuitable(view *fsm.View, s api.BackupSelection) (_ *api.Backup, skipped string) {
	for _, b := range c.backups {
		if s.Store != "" && s.Store != b.Store {
			continue
		}
		why := c.unsuitable(view, b, s)
		if why == "" {
			return c.bestCopy(view, b, s), skipped
		}
		skipped = cmp.Or(skipped, "backup "+b.Name+" is skipped, because "+why)
	}
	return nil, skipped
}

// bestCopy prefers a good copy of a backup in a store without known trouble, and then one whose node is reachable.
func (c *candidate) bestCopy(view *fsm.View, b *api.Backup, s api.BackupSelection) *api.Backup {
	best := b
	for _, other := range c.backups {
		if s.Store != "" || other.Manifest != b.Manifest || !other.Good() || lostStoreNode(view, other.Store) != "" {
			continue
		}
		state := fsm.BackupStoreStates.Get(view, other.Store)
		if state.Outage != "" {
			continue
		}
		if state.Error == "" {
			return other
		}
		best = other
	}
	return best
}

func (c *candidate) unsuitable(view *fsm.View, b *api.Backup, s api.BackupSelection) string {
	switch {
	case b.Safety && !c.revertedTo(view, b):
		return "it is a safety backup, which is restored only by its name"
	case b.Diverged:
		return "it is a diverged backup, which is restored only by its name"
	case !b.Good() && !s.Damaged:
		return "it is damaged"
	}
	return ""
}

// revertedTo reports whether the disks of a safety backup have come back from the trash, which undid the restore.
func (c *candidate) revertedTo(view *fsm.View, b *api.Backup) bool {
	volumes := c.volumes(view)
	for _, d := range b.Disks {
		if !slices.ContainsFunc(volumes, func(v *api.Volume) bool { return v.ID == d.VolumeID }) {
			return false
		}
	}
	return slices.ContainsFunc(volumes, func(v *api.Volume) bool { return v.ModifiedAt.After(b.Time) && v.Modified > b.Created })
}
