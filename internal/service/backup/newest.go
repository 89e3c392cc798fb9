package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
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
		case !s.Lost || found.vm != nil && inventory.NeedsRecovery(view, vm):
			priority[found.name] = vm.Priority
			out.VMs = append(out.VMs, found.choose(view, s))
		}
	}
	if s.Lost || s.Missing {
		out.Notes = append(out.Notes, copies.ReadOnlyStoreNotes(c, view)...)
		out.Notes = append(out.Notes, unassignedNotes(c, view, tenant)...)
	}
	slices.SortFunc(out.VMs, func(a, b api.NewestBackup) int { return cmp.Or(priority[b.VM]-priority[a.VM], cmp.Compare(a.VM, b.VM)) })
	return out
}

// namesakeNotes names the backup of a deleted VM whose name another VM has taken, if the user may be looking for it.
func (c *candidate) namesakeNotes(view *fsm.View, s api.BackupSelection) []string {
	b := fsm.Backups.Get(view, api.Key(c.backups[0].Tenant, c.choose(view, s).Backup))
	holder := c.nameHolder
	if b == nil || s.Lost && (holder.vm == nil || !inventory.NeedsRecovery(view, holder.vm)) {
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
	c.descent = fsm.NewDescent(view, c.vm, c.backups)
	out.Reason = c.newerDisks(view, s)
	if out.Reason != "" {
		return out
	}
	b, skipped := c.newestSuitable(view, s)
	reasons := []string{skipped}
	alternative, refuse := c.lostWarning(view, b)
	if b != nil && (!refuse || !s.Lost) {
		out.Backup = b.Name
		reasons = append(reasons, c.storeWarning(view, b, s), c.rollbackWarning(view, b))
	}
	reasons = append(reasons, alternative)
	out.Reason = strings.Join(slices.DeleteFunc(reasons, func(text string) bool { return text == "" }), "; ")
	return out
}

// newerDisks says why a lost or missing VM is not restored, if its disks may have survived.
func (c *candidate) newerDisks(view *fsm.View, s api.BackupSelection) string {
	if !s.Lost && !s.Missing {
		return ""
	}
	if err := fsm.PoolsToSearch(view); err != nil {
		return err.Message + "; " + err.Next
	}
	if c.vm != nil {
		return ""
	}
	for _, id := range c.ids() {
		if record := cmp.Or(fsm.OpenRecord(view, id), fsm.RecordFromBackup(view, c.backups[0].Tenant, id)); record != nil {
			vm := &record.Definition.VM
			return fmt.Sprintf("its disks may have survived with newer data; run: %s", cmdline.New("vm adopt-disks %s", vm.Name).For(vm))
		}
	}
	return ""
}

// newestSuitable returns nil if no backup is suitable. skipped names the newest one that is not.
func (c *candidate) newestSuitable(view *fsm.View, s api.BackupSelection) (_ *api.Backup, skipped string) {
	for _, b := range c.backups {
		if s.Store != "" && s.Store != b.Store {
			continue
		}
		why := c.unsuitable(b, s)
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
		if s.Store != "" || other.Manifest != b.Manifest || !other.Good() || inventory.StoreProblem(view, other.Store) != "" {
			continue
		}
		if fsm.BackupStoreStates.Get(view, other.Store).Error == "" {
			return other
		}
		best = other
	}
	return best
}

func (c *candidate) unsuitable(b *api.Backup, s api.BackupSelection) string {
	switch descent := c.descent.OfBackup(b); {
	case b.Safety && api.Abandoned(descent):
		return "it is a safety backup, which is restored only by its name"
	case descent == api.DescentDiscarded:
		return "a rollback or restore has discarded its data"
	case descent == api.DescentLeftBehind:
		return "it is a diverged backup, which is restored only by its name"
	case !b.Good() && !s.Damaged:
		return "it is damaged"
	}
	return ""
}
