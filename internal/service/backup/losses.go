package backup

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// mayExpire reports whether an operation can make a policy delete backups: by its rules, by its new owner, or by releasing one.
func mayExpire(view *fsm.View, o fsm.Operation) bool {
	switch o.Op {
	case api.KindBackupPolicy + ".put":
		return fsm.Backups.Len(view) > 0
	case fsm.KeepBackup.Op():
		return !service.BodyOf[fsm.BackupKeep](o).Keep
	case fsm.HoldCopies.Op():
		return service.BodyOf[fsm.CopiesHold](o).Release
	}
	return false
}

// losses lists the backups that a policy deletes only because of the plan.
func losses(reader service.Caller, plan *service.Plan) (notes []api.Note) {
	for _, c := range plan.Changes {
		switch b, p := fsm.Backups.Get(plan.After, c.Key), fsm.BackupPolicies.Get(plan.After, c.Key); {
		case c.Kind == api.KindBackup && b != nil && expiresOnRelease(plan, b, reader.Now()):
			notes = append(notes, plannote.Loss("backup_policy %s then permanently deletes backup %s", b.Policy, c.Key).On(c.Kind, c.Key))
		case c.Kind == api.KindBackupPolicy && p != nil:
			anyway := map[string]bool{}
			for _, b := range expiring(reader, plan.Before, fsm.BackupPolicies.Get(plan.Before, c.Key)) {
				anyway[b.Name] = true
			}
			lost := slices.DeleteFunc(expiring(reader, plan.After, p), func(b *api.Meta) bool { return anyway[b.Name] })
			if len(lost) > 0 {
				notes = append(notes, plannote.Loss("backup_policy %s %s", c.Key, retentionText(reader, p, lost)).On(c.Kind, c.Key))
			}
		}
	}
	return notes
}

// expiring lists the backups that a policy deletes now. p may be nil.
func expiring(reader service.Caller, view *fsm.View, p *api.BackupPolicy) (expired []*api.Meta) {
	if p == nil || p.Disabled {
		return nil
	}
	may := PermissionsOf(reader, view, p)
	for _, key := range fsm.ExpiredByPolicy(view, p, reader.Now()) {
		if b := fsm.Backups.Get(view, key); may.Delete(b) {
			expired = append(expired, &b.Meta)
		}
	}
	return expired
}

// retentionText says that a policy deletes these backups; empty if there are none.
func retentionText(reader service.Caller, p *api.BackupPolicy, expired []*api.Meta) string {
	if len(expired) == 0 {
		return ""
	}
	all := func(names []string) string { return strings.Join(names, ", ") }
	return "permanently deletes the backups " + visibleNames(reader, api.KindBackup, p.Tenant+"/", expired, all)
}

// expiresOnRelease reports whether only the mark that a plan removes has kept a backup from its policy's retention.
func expiresOnRelease(plan *service.Plan, b *api.Backup, now time.Time) bool {
	key := api.Key(b.Tenant, b.Name)
	was, p := fsm.Backups.Get(plan.Before, key), fsm.PolicyOfBackup(plan.After, b)
	return was != nil && (was.Kept || was.Anomaly != nil) && p != nil && !p.Disabled &&
		slices.Contains(fsm.ExpiredOfVM(plan.After, p, b.VMID, now), key)
}
