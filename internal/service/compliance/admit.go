package compliance

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func targets(view *fsm.View, o api.Object) (all []service.Target) {
	rule := o.(*api.ComplianceRule)
	if !rule.AutoRemedy {
		return nil
	}
	for vm := range fsm.VMs.All(view) {
		if rule.Covers(vm) {
			all = append(all, remedying(vm))
		}
	}
	return all
}

// remedying only adds protection and missing labels, so it outlives the rule's owner.
func remedying(vm *api.VM) service.Target {
	return service.Target{Verb: authz.Update, Kind: api.KindVM, Object: &vm.Meta, Mode: service.Unattended}
}

// MayRemedy reports whether a rule may edit a VM automatically.
func MayRemedy(authority service.Authority, view *fsm.View, rule *api.ComplianceRule, before, after *api.VM) bool {
	return service.OwnerOf(authority, view, api.KindComplianceRule, rule).Check(remedying(before), remedying(after)) == nil
}
