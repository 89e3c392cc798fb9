package httpd

import (
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// policyText says which VMs a policy covers, and which backups its retention deletes now.
func policyText(view *fsm.View, p *api.BackupPolicy, now time.Time) string {
	var names []string
	for vm := range fsm.VMs.Prefix(view, p.Tenant+"/") {
		if p.Covers(vm) {
			names = append(names, vm.Name)
		}
	}
	text := "covers no VM"
	if len(names) > 0 {
		text = "covers " + firstOf(names)
	}
	if expired := fsm.ExpiredByPolicy(view, p, now); len(expired) > 0 {
		text += ", and permanently deletes the backups " + firstOf(expired)
	}
	return text
}

func firstOf(names []string) string {
	if len(names) > whyFieldsMax {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:whyFieldsMax], ", "), len(names)-whyFieldsMax)
	}
	return strings.Join(names, ", ")
}

// presentBackups describes a backup, a policy or a store.
func (s *story) presentBackups(kind, key string) string {
	switch kind {
	case api.KindBackup:
		b := fsm.Backups.Get(s.view, key)
		return fmt.Sprintf("backup %s of vm %s from %s in store %s is %s%s%s", key, b.VM, b.Time.UTC().Format(time.RFC3339), b.Store,
			b.StateText(), reasonText(b.Reason), reasonText(b.Damage))
	case api.KindBackupPolicy:
		p := fsm.BackupPolicies.Get(s.view, key)
		if p.Disabled {
			return "backup_policy " + key + " is disabled"
		}
		text := fmt.Sprintf("backup_policy %s %s; its next slot is %s", key, policyText(s.view, p, s.x.now()),
			p.Schedule().Next(s.x.now()).Format(time.RFC3339))
		if !p.InWindow(s.x.now()) {
			text += "; backups wait for its window, " + p.Window
		}
		if err := fsm.WritableStore(s.view, p.Store); err != nil {
			text += "; no backup starts: " + err.Error()
		}
		return text
	}
	state := fsm.BackupStoreStates.Get(s.view, key)
	return fmt.Sprintf("backup_store %s is in state %s%s", key, state.Text(), reasonText(state.Error))
}

// backupWentWrong notifies the tenant of a backup that failed, is damaged, or did not pass its restore test.
func backupWentWrong(before, after *api.Backup) []*told {
	var text string
	switch {
	case before == nil || after == nil:
		return nil
	case after.State == api.BackupFailed && before.State != after.State && after.Policy != "": // a user hears of their own task
		text = "failed: " + after.Reason
	case after.Damage != "" && before.Damage == "":
		text = "is damaged: " + after.Damage
	case after.Test != nil && !after.Test.Passed && (before.Test == nil || !before.Test.Time.Equal(after.Test.Time)):
		text = "failed its restore test: " + after.Test.Detail
	default:
		return nil
	}
	key := api.Key(after.Tenant, after.Name)
	return []*told{{tenant: after.Tenant, Notice: api.Notice{Event: api.NoticeBackupFailed, Level: api.NoticeError, Kind: api.KindBackup,
		Object: key, Text: "backup " + key + " " + text, Next: "see: debvisor backup status"}}}
}
