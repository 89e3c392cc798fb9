package license

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// targets are the VMs whose placement a software license limits. Apply enforces that as a rule of the cluster, so a license has
// no owner, and is checked only when it is saved.
func targets(view *fsm.View, o api.Object) (all []service.Target) {
	license := o.(*api.SoftwareLicense)
	if license.Enforce == api.EnforceReport {
		return nil
	}
	for vm := range fsm.VMs.All(view) {
		if license.Covers(vm.Labels) {
			all = append(all, service.Target{Verb: authz.Update, Kind: api.KindVM, Object: &vm.Meta, Mode: service.Established})
		}
	}
	return all
}
