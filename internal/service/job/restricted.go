package job

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

const restrictedReason = "the details concern a VM with restricted access; see the run's targets"

// ReasonVM returns the VM whose name begins the reason of a run; nil if there is none. It has no ID if its labels are unknown.
func ReasonVM(view *fsm.View, run *api.JobRun) *api.Meta {
	name, _, found := strings.Cut(run.Reason, ": ")
	if !found || run.OnHosts || run.Targets == 0 || strings.Contains(name, " ") {
		return nil
	}
	targets := fsm.TargetsOf(view, run)
	if len(targets) == 0 { // the run is only in the audit log
		return &api.Meta{Tenant: run.Tenant, Name: name}
	}
	at := slices.IndexFunc(targets, func(t *api.JobTarget) bool { return t.Target == name && t.VMID != "" })
	if at < 0 {
		return nil
	}
	return targetVM(view, run, targets[at])
}

func targetVM(view *fsm.View, run *api.JobRun, t *api.JobTarget) *api.Meta {
	for vm := range fsm.VMs.By(view, "id_of", t.VMID) {
		return &vm.Meta
	}
	if item := fsm.TrashOf(view, api.KindVM, run.Tenant, t.VMID); item != nil {
		return &item.VM.Meta
	}
	return &api.Meta{Tenant: run.Tenant, Name: t.Target}
}

// Shared returns a run without the VMs that any role hides, because all readers of a job share its status, conditions and alerts.
func Shared(view *fsm.View, row *api.JobRun) *api.JobRun {
	run := *row
	if vm := ReasonVM(view, row); vm != nil && restricted(view, vm) {
		run.Reason = restrictedReason
	}
	run.Except = slices.DeleteFunc(slices.Clone(run.Except), func(name string) bool {
		if vm := fsm.VMs.Get(view, api.Key(run.Tenant, name)); vm != nil {
			return !run.OnHosts && restricted(view, &vm.Meta)
		}
		return !run.OnHosts && restricted(view, &api.Meta{Tenant: run.Tenant, Name: name})
	})
	return &run
}

func restricted(view *fsm.View, vm *api.Meta) bool {
	for role := range fsm.Roles.All(view) {
		applies := len(role.Tenants) == 0 || slices.Contains(role.Tenants, vm.Tenant)
		if applies && slices.ContainsFunc(role.Rules, func(rule api.RoleRule) bool { return mayHide(&rule, vm) }) {
			return true
		}
	}
	return false
}

// mayHide ignores the conditions of a rule that depend on the request, such as its time and address.
func mayHide(rule *api.RoleRule, vm *api.Meta) bool {
	return rule.Effect == string(authz.Deny) && covers(rule.Verbs, string(authz.Read)) && covers(rule.Kinds, api.KindVM) &&
		(len(rule.Names) == 0 || covers(rule.Names, vm.Name)) && (vm.ID == "" || api.MatchLabels(vm.Labels, rule.Labels))
}

func covers(patterns []string, word string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return pattern == word || open && strings.HasPrefix(word, prefix)
	})
}
