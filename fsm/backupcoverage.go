package fsm

import "github.com/debvisor/debvisor/api"

// LastScheduled returns the newest backup that a policy has made of a VM; nil: there is none.
func (p *Protection) LastScheduled(vm *api.VM) (newest *api.Backup) {
	if p.backups == nil {
		p.index()
	}
	for _, b := range p.backups[vm.ID] {
		scheduled := b.Tenant == vm.Tenant && b.Policy != "" && b.State == api.BackupReady
		if scheduled && (newest == nil || b.Time.After(newest.Time)) {
			newest = b
		}
	}
	return newest
}
