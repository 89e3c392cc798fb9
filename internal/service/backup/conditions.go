package backup

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeVMs(r *service.Report) {
	if fsm.BackupStores.Len(r.View) == 0 {
		return
	}
	protection := fsm.NewProtection(r.View, r.Now)
	for vm := range r.VMs() {
		s, key := protection.Of(vm), api.Key(vm.Tenant, vm.Name)
		if s.Protection == api.ProtectionOverdue {
			r.Check(&vm.Meta, api.EventBackupOverdue).
				Fail("the newest backup of vm %s is from %s, older than its RPO", key, service.TimeText(s.NewestAt))
		} else if s.Newest == "" && len(s.Policies) > 0 && r.Now.Sub(vm.CreatedAt) > s.RPO &&
			r.Now.Sub(fsm.BackupPolicies.Get(r.View, api.Key(vm.Tenant, s.Policies[0])).CreatedAt) > s.RPO {
			r.Check(&vm.Meta, api.EventBackupOverdue).Fail("vm %s has no backup, although policy %s covers it", key, s.Policies[0])
		}
		ended := slices.DeleteFunc(fsm.BackupsOf(r.View, vm.Tenant, vm.ID), func(b *api.Backup) bool {
			return b.State != api.BackupReady && b.State != api.BackupFailed
		})
		if len(ended) > 0 && ended[0].State == api.BackupFailed {
			r.Check(&vm.Meta, api.EventBackupFailed).Fail("the backup of vm %s failed: %s", key, ended[0].Reason)
		} else if s.Test != nil && !s.Test.Passed {
			r.Check(&vm.Meta, api.EventBackupFailed).Fail("the restore test of vm %s failed: %s", key, s.Test.Detail)
		}
	}
}

func judgeStores(r *service.Report) {
	for state := range fsm.BackupStoreStates.All(r.View) {
		if s := fsm.StoreStatus(r.View, state, r.Now); s.Error != "" {
			r.Check(&state.Meta, api.EventBackupFailed).Fail("the maintenance of backup store %s failed: %s", s.Store, s.Error)
		} else if s.Damaged > 0 {
			r.Check(&state.Meta, api.EventBackupFailed).Fail("backup store %s has damaged backups: %d", s.Store, s.Damaged)
		}
	}
}
