package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// A backup policy or a job that selects VMs by name also stores their IDs, and the names follow the IDs. A deleted VM keeps only
// its ID there: it is selected again when it is restored, and a new VM with its name is not.

// namedVMs is such a selection.
type namedVMs struct{ names, ids []string }

func namedByPolicy(p *api.BackupPolicy) namedVMs {
	if p == nil || !p.ByName() {
		return namedVMs{}
	}
	return namedVMs{p.VMNames, p.VMIDs}
}

func namedByJob(j *api.Job) namedVMs {
	if j == nil {
		return namedVMs{}
	}
	work := j.Work()
	if len(work.VMs()) > 0 {
		return namedVMs{}
	}
	names, ids := work.NamedVMs()
	return namedVMs{names, ids}
}

// indexValues has the IDs, and also the tenant while a VM is deleted, because a restore may give that VM a new ID.
func (n namedVMs) indexValues(tenant string) []string {
	return slices.Concat(n.ids, valueIf(len(n.ids) > len(n.names), tenant))
}

func (n namedVMs) equal(names, ids []string) bool {
	return slices.Equal(n.names, names) && slices.Equal(n.ids, ids)
}

// vmOnceWithID returns the VM that has an ID, or that was restored from the backups of that ID; nil: there is none.
func vmOnceWithID(r Reader, tenant, id string) *api.VM {
	if vm := first(VMs.By(r, "id_of", id)); vm != nil && vm.Tenant == tenant && !IsTestVM(r, vm) {
		return vm
	}
	if backups := BackupsOf(r, tenant, id); len(backups) > 0 {
		return VMOfBackup(r, backups[0])
	}
	return nil
}

// ResolveVMIDs returns the present names and IDs of the VMs that had these IDs. A deleted VM keeps its ID, and has no name.
func ResolveVMIDs(r Reader, tenant string, former []string) (names, ids []string) {
	add := func(list []string, value string) []string {
		return append(list, valueIf(!slices.Contains(list, value), value)...)
	}
	for _, id := range former {
		vm := vmOnceWithID(r, tenant, id)
		if vm != nil {
			names = add(names, vm.Name)
			ids = add(ids, vm.ID)
		}
		if vm == nil || TrashOf(r, api.KindVM, tenant, id) != nil {
			ids = add(ids, id)
		}
	}
	return names, ids
}

// bind returns the IDs for a selection that a user saves: those of its names, and those of the deleted VMs that it had before.
func (n namedVMs) bind(tx *Tx, tenant, field string, before namedVMs) (ids []string, _ *api.Error) {
	if len(n.names)+len(n.ids) == 0 {
		return nil, nil
	}
	for _, name := range n.names {
		vm := VMs.Get(tx, api.Key(tenant, name))
		if vm == nil || IsTestVM(tx, vm) {
			return nil, missing(field, api.KindVM, name)
		}
		ids = append(ids, vm.ID)
	}
	for _, id := range before.ids {
		if len(ids) < 2*api.NamedVMsMax && vmOnceWithID(tx, tenant, id) == nil {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil, api.Invalid(field, "is empty").Allow("the name of at least one VM")
	}
	return ids, nil
}

func bindPolicyVMs(tx *Tx, before, after *api.BackupPolicy) *api.Error {
	if tx.By == "region:"+after.Labels[api.LabelFromRegion] { // a copy waits for its VMs to fail over to this region
		after.VMNames, after.VMIDs = ResolveVMIDs(tx, after.Tenant, namedByPolicy(after).ids)
		return nil
	}
	ids, err := namedByPolicy(after).bind(tx, after.Tenant, "vm_names", namedByPolicy(before))
	after.VMIDs = ids
	return err
}

func bindJobVMs(tx *Tx, before, after *api.Job) *api.Error {
	field := "action.vm_names"
	if after.Guest != nil {
		field = "guest.vm_names"
	}
	named := namedByJob(after)
	ids, err := named.bind(tx, after.Tenant, field, namedByJob(before))
	after.SetNamedVMs(named.names, ids)
	return err
}

// followNamedVMs runs before the checks of an entry, so that a compliance rule sees that a renamed VM keeps its backup policy.
// It finds no rows before cluster version 4.
func followNamedVMs(tx *Tx) {
	left, arrived := changedNames(tx)
	var values []string
	for _, vm := range slices.Concat(left, arrived) {
		values = append(values, vm.ID, vm.Tenant)
	}
	slices.Sort(values)
	for _, value := range slices.Compact(values) {
		for _, p := range slices.Collect(BackupPolicies.By(tx, "named_vm", value)) {
			policy := *p
			policy.VMNames, policy.VMIDs = ResolveVMIDs(tx, p.Tenant, p.VMIDs)
			if !namedByPolicy(p).equal(policy.VMNames, policy.VMIDs) {
				BackupPolicies.put(tx, policy)
			}
		}
		for _, j := range slices.Collect(Jobs.By(tx, "named_vm", value)) {
			names, ids := ResolveVMIDs(tx, j.Tenant, namedByJob(j).ids)
			if !namedByJob(j).equal(names, ids) {
				job := *j
				job.SetNamedVMs(names, ids)
				Jobs.put(tx, job)
			}
		}
	}
}
