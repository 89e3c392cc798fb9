package fsm

import "github.com/debvisor/debvisor/api"

// LastScheduled returns the newest backup that a policy has made of a VM; nil: there is none.
func (p *Protection) LastScheduled(vm *api.VM) (newest *api.Backup) {
	for _, b := range p.backupsOf(vm) {
		if b.Policy != "" && b.State == api.BackupReady {
			return b
		}
	}
	return nil
}
