package fsm

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// PolicyIndex finds the backup policies of a VM without trying every policy.
// It files each enabled policy under its tenant and the key and value of one label of its selector.
type PolicyIndex map[[3]string][]*api.BackupPolicy

// NewPolicyIndex indexes the policies of one state.
func NewPolicyIndex(r Reader) PolicyIndex {
	index := PolicyIndex{}
	for p := range BackupPolicies.All(r) {
		at := [3]string{p.Tenant}
		for _, key := range slices.Sorted(maps.Keys(p.VMs)) {
			if p.VMs[key] != "" { // an empty value also matches a VM without the label
				at[1], at[2] = key, p.VMs[key]
			}
		}
		if !p.Disabled {
			index[at] = append(index[at], p)
		}
	}
	return index
}

// Covering lists the enabled policies that select a VM, in the order of their names.
func (index PolicyIndex) Covering(vm *api.VM) []*api.BackupPolicy {
	found := slices.Clone(index[[3]string{vm.Tenant}])
	for _, key := range slices.Sorted(maps.Keys(vm.Labels)) {
		found = append(found, index[[3]string{vm.Tenant, key, vm.Labels[key]}]...)
	}
	found = slices.DeleteFunc(found, func(p *api.BackupPolicy) bool { return !p.Covers(vm) })
	slices.SortFunc(found, func(a, b *api.BackupPolicy) int { return strings.Compare(a.Name, b.Name) })
	return found
}
