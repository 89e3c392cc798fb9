package backup

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// The newest backup that the cluster knows is not always the best data of a VM. These warnings name the alternatives.

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// readOnlyStoreNotes names the stores whose list of backups may be outdated, e.g. after a cluster restore.
func readOnlyStoreNotes(c service.Caller, view *fsm.View) (notes []string) {
	for store := range fsm.BackupStores.All(view) {
		if store.ForStandbys() {
			continue
		}
		state := fsm.BackupStoreStates.Get(view, store.Name)
		if state.Writable() || state.Generation == 0 || store.Labels[api.LabelFromRegion] != "" || !c.Sees(api.KindBackupStore, store.Name) {
			continue
		}
		notes = append(notes, fmt.Sprintf("store %s is read-only, and may have newer backups than this cluster knows; to list them, run: "+
			"debvisor backup-store attach %[1]s --recovery-key FILE", store.Name))
	}
	return notes
}

// replicationWarning is about a lost VM that another region has a copy of, which a restore would overwrite with the next point.
// newer reports that the copy is known to be newer than the backup. b may be nil.
func (c *candidate) replicationWarning(view *fsm.View, b *api.Backup) (warning string, newer bool) {
	if c.vm == nil || !fsm.LostWithHost(view, c.vm) {
		return "", false
	}
	rep := fsm.ReplicationOf(view, c.vm.ID)
	if rep == nil || rep.Role != api.RoleOwner {
		return "", false
	}
	for _, target := range rep.Targets {
		if target.Point == nil || b != nil && !target.Point.Time.After(b.Time) { // the time is outdated after a cluster restore
			warning = fmt.Sprintf("replication then overwrites its standby in region %s; for the age of that, run there: "+
				"debvisor replication status %s", target.Region, rep.Name)
			continue
		}
		warning = fmt.Sprintf("region %s has newer data, from %s; to use it, run there: debvisor failover execute %s --force", target.Region,
			timeText(target.Point.Time), rep.Name)
		if b != nil {
			warning += fmt.Sprintf("; to use the backup of %s instead, run: debvisor backup restore %s --replace", timeText(b.Time), b.Name)
		}
		return warning, true
	}
	return warning, false
}

// rollbackWarning is about a backup with data that a restore of an older backup may have discarded.
func (c *candidate) rollbackWarning(view *fsm.View, b *api.Backup) string {
	if !slices.ContainsFunc(c.backups, func(other *api.Backup) bool { return other.Time.Before(b.Time) }) {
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
	warning := storeProblem(view, b.Store)
	if warning == "" {
		return ""
	}
	for _, other := range c.backups {
		if c.unsuitable(view, other, s) == "" && storeProblem(view, other.Store) == "" {
			return fmt.Sprintf("%s; if the restore fails, repeat it with --store %s, which has a backup from %s", warning, other.Store,
				timeText(other.Time))
		}
	}
	return warning
}

// storeProblem says why a store may be unreadable; empty: no reason is known.
func storeProblem(view *fsm.View, store string) string {
	if node := lostStoreNode(view, store); node != "" {
		return fmt.Sprintf("store %s is on node %s, which is unreachable", store, node)
	}
	state := fsm.BackupStoreStates.Get(view, store)
	switch {
	case state.Outage != "":
		return "store " + store + " is unavailable"
	case state.Error != "" && view.ClusterVersion() < fsm.VersionStoreReports: // an outage looks like any other failure
		return "the maintenance of store " + store + " has failed"
	}
	return ""
}

// lostStoreNode names the node with a store's directory if it is unreachable or removed.
func lostStoreNode(view *fsm.View, store string) string {
	name := fsm.BackupStoreStates.Get(view, store).Node
	if node := fsm.Nodes.Get(view, name); node != nil && node.Lease == api.NodeLive {
		return ""
	}
	return name
}
