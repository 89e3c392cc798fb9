package api

import "slices"

// NamedVMsMax is how many VMs a backup policy or a job can select by name.
const NamedVMsMax = 256

// checkVMNames checks the names that replace a selector. prefix is empty, or the block with a dot.
func checkVMNames(p *problems, prefix string, names []string, hasSelector bool) {
	checkNames(p, prefix+"vm_names", names, NamedVMsMax)
	if len(names) > 0 && hasSelector {
		_ = p.add(prefix+"vm_names", "cannot be combined with another way to select VMs").Do("select them either by name or by label")
	}
}

// ByName reports whether the policy selects its VMs by name, even if all of them are deleted.
func (b *BackupPolicy) ByName() bool {
	return !b.AllVMs && len(b.VMs) == 0 && len(b.VMNames)+len(b.VMIDs) > 0
}

func (b *BackupPolicy) selects(vm *VM) bool {
	if b.ByName() {
		return slices.Contains(b.VMNames, vm.Name)
	}
	return MatchLabels(vm.Labels, b.VMs)
}

// NamedVMs returns the names and the IDs of the VMs that the work selects by name. A deleted VM has only an ID.
func (w *JobWork) NamedVMs() (names, ids []string) {
	switch {
	case w.Guest != nil:
		return w.Guest.VMNames, w.Guest.VMIDs
	case w.Action != nil:
		return w.Action.VMNames, w.Action.VMIDs
	}
	return nil, nil
}

// SetNamedVMs replaces the job's guest or action block with a copy that has these names and IDs.
func (j *Job) SetNamedVMs(names, ids []string) {
	switch {
	case j.Guest != nil:
		guest := *j.Guest
		guest.VMNames = names
		guest.VMIDs = ids
		j.Guest = &guest
	case j.Action != nil:
		action := *j.Action
		action.VMNames = names
		action.VMIDs = ids
		j.Action = &action
	}
}

// OnVMs reports whether the targets of the work are VMs.
func (w *JobWork) OnVMs() bool {
	names, ids := w.NamedVMs()
	return w.VMs() != nil || len(names)+len(ids) > 0
}

// Covers reports whether the job selects a VM of its tenant.
func (j *Job) Covers(vm *VM) bool {
	work := JobWork{Guest: j.Guest, Action: j.Action}
	if labels := work.VMs(); len(labels) > 0 {
		return MatchLabels(vm.Labels, labels)
	}
	names, _ := work.NamedVMs()
	return slices.Contains(names, vm.Name)
}

func (a *JobAction) onVMs() bool { return (&JobWork{Action: a}).OnVMs() }

func checkVMTargets(p *problems, block string, w *JobWork) {
	names, ids := w.NamedVMs()
	checkVMNames(p, block+".", names, len(w.VMs()) > 0)
	if len(w.VMs())+len(names)+len(ids) == 0 {
		_ = p.add(block+".vms", "is missing").Allow(`labels that select VMs, e.g. { app = "db" }`)
	}
	checkTargets(p, block, "vms", w.VMs(), w.Parallel())
}
