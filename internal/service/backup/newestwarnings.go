package backup

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// The newest backup that the cluster knows is not always the best data of a VM. These warnings name the alternatives.

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// lostWarning is about a VM with lost disks that has something better than a backup. With refuse, only a restore that names the
// VM or the backup may replace it. b may be nil.
func (c *candidate) lostWarning(view *fsm.View, b *api.Backup) (warning string, refuse bool) {
	if c.vm == nil || !inventory.NeedsRecovery(view, c.vm) {
		return "", false
	}
	flag := service.TenantFlag(c.vm.Tenant)
	recoverIt := "run: debvisor vm recover " + c.name + flag
	instead := ""
	better := c.inventory.Of(c.vm)
	if b != nil {
		instead = fmt.Sprintf("; to use the backup of %s instead, run: debvisor backup restore %s --replace%s", timeText(b.Time), b.Name, flag)
		better = inventory.NewerThan(better, api.CopyBackup+"/"+b.Name)
	}
	for _, other := range better {
		if other.Independent() && other.MayExist() && !other.Diverged && other.Kind != api.CopyBackup {
			return other.Dated() + " has newer data; " + recoverIt + instead, true
		}
	}
	if b != nil && fsm.LostInLiveHost(view, c.vm) && len(c.inventory.LostDisks(c.vm)) < len(c.vm.Disks) {
		return "a restore would also replace its healthy disks; to keep those, " + recoverIt + instead, true
	}
	if rep := fsm.ReplicationOf(view, c.vm.ID); rep != nil && len(rep.Targets) > 0 { // its point may be newer than a restored cluster knows
		warning = fmt.Sprintf("replication then overwrites its standby in region %s; for the age of that, run there: "+
			"debvisor replication status %s", rep.Targets[0].Region, rep.Name)
	}
	return warning, false
}

// rollbackWarning is about a backup of unknown descent, whose data a restore of an older backup may have discarded.
func (c *candidate) rollbackWarning(view *fsm.View, b *api.Backup) string {
	older := func(other *api.Backup) bool { return other.Time.Before(b.Time) }
	if c.descent.OfBackup(b) != api.DescentUnknown || !slices.ContainsFunc(c.backups, older) {
		return ""
	}
	for _, v := range c.volumes(view) {
		if v.Restored() && v.CreatedAt.After(b.Time) && fsm.VolumeRestores.Get(view, v.ID) == nil {
			return fmt.Sprintf("it has no backup since it was restored at %s; if that restore went back before backup %s, "+
				"name the same backup again", timeText(v.CreatedAt), b.Name)
		}
	}
	return ""
}

// storeWarning names the alternative to a backup in a store that may be gone. That backup is still tried first,
// because the store may return or be mounted on other nodes, and an older backup loses more.
func (c *candidate) storeWarning(view *fsm.View, b *api.Backup, s api.BackupSelection) string {
	warning := inventory.StoreProblem(view, b.Store)
	if warning == "" {
		return ""
	}
	for _, other := range c.backups {
		if c.unsuitable(other, s) == "" && inventory.StoreProblem(view, other.Store) == "" {
			return fmt.Sprintf("%s; if the restore fails, repeat it with --store %s, which has a backup from %s", warning, other.Store,
				timeText(other.Time))
		}
	}
	return warning
}
