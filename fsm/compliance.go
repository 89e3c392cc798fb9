package fsm

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The tables of compliance.
var (
	ComplianceRules = table[api.ComplianceRule](api.KindComplianceRule,
		refers("tenants", api.KindTenant, func(r *api.ComplianceRule) []string { return r.Tenants }))
	ComplianceReports = table[api.ComplianceReport](api.KindComplianceReport,
		indexed("standard", func(r *api.ComplianceReport) []string { return []string{r.Standard} }))
)

// complianceWarningsMax is how many violations a plan lists.
const complianceWarningsMax = 20

func complianceService() service {
	return service{
		tables:      []anyTable{ComplianceRules, ComplianceReports},
		transitions: []erasable{SaveComplianceReport},
		rules: map[string]any{api.KindComplianceRule: rule[api.ComplianceRule](func(tx *Tx, before, _ *api.ComplianceRule) *api.Error {
			if before == nil && ComplianceRules.Len(tx) >= api.ComplianceRulesMax {
				return api.Errorf(api.CodeLimit, "the cluster has too many compliance rules").Allow("at most %d", api.ComplianceRulesMax)
			}
			return nil
		})},
	}
}

// SaveComplianceReport stores a report, unless one has its name. The names of a standard's reports must sort by time.
var SaveComplianceReport = effect("compliance_report.save", func(tx *Tx, r api.ComplianceReport) *api.Error {
	if err := r.Validate(); err != nil {
		return api.AsError(err)
	}
	if ComplianceReports.Get(tx, r.Name) == nil {
		ComplianceReports.put(tx, r)
	}
	if all := slices.Collect(ComplianceReports.By(tx, "standard", r.Standard)); len(all) > api.ComplianceReportsKept {
		ComplianceReports.delete(tx, all[0].Name)
	}
	return nil
}).from(2)

// IsTestVM reports whether a restore test or a test failover created the VM. Its label alone is no proof, since users of
// earlier releases could set it.
func IsTestVM(r Reader, vm *api.VM) bool {
	if !vm.Temporary() {
		return false
	}
	for rep := range Replications.Prefix(r, vm.Tenant+"/") {
		if rep.Clones != nil && rep.Clones.Created == vm.Created {
			return true
		}
	}
	task := Tasks.Get(r, vm.Labels[api.LabelRestoreTest])
	return task != nil && task.Verb == api.TaskTestBackup && task.Created == vm.Created
}

// Selectable returns a VM as backup policies and recovery plans must see it: without the labels of a test, unless a test created it.
func Selectable(r Reader, vm *api.VM) *api.VM {
	if !vm.Temporary() || IsTestVM(r, vm) {
		return vm
	}
	plain := *vm
	plain.Labels = maps.Clone(vm.Labels)
	delete(plain.Labels, api.LabelRestoreTest)
	delete(plain.Labels, api.LabelFailoverTest)
	return &plain
}

// HasBackupPolicy reports whether an enabled backup policy covers a VM.
func HasBackupPolicy(r Reader, vm *api.VM) bool {
	for p := range BackupPolicies.Prefix(r, vm.Tenant+"/") {
		if backsUp(p, vm) {
			return true
		}
	}
	return false
}

func backsUp(p *api.BackupPolicy, vm *api.VM) bool {
	return p != nil && p.Tenant == vm.Tenant && !p.Disabled && p.Covers(vm)
}

// hadBackupPolicy is HasBackupPolicy with the policies from before the entry.
func hadBackupPolicy(tx *Tx, vm *api.VM) bool {
	for p := range BackupPolicies.Prefix(tx, vm.Tenant+"/") {
		if _, edited := tx.changed(rowRef{api.KindBackupPolicy, BackupPolicies.key(p)}); !edited && backsUp(p, vm) {
			return true
		}
	}
	return slices.ContainsFunc(tx.changes, func(c change) bool {
		before, _ := sides[api.BackupPolicy](c)
		return backsUp(before, vm)
	})
}

// checkCompliance judges only plain edits. Failovers and restores have other ops, so no rule can block them.
func checkCompliance(tx *Tx, op string) *api.Error {
	putsVM := op == api.KindVM+".put" || op == "import.begin"
	if op != opApply && !putsVM && op != api.KindBackupPolicy+".put" && op != api.KindBackupPolicy+".delete" {
		return nil
	}
	for f, images := range newViolations(tx, api.ComplianceRefuse) {
		refusal := api.Errorf(api.CodeConflict, "%s", violationText(tx, f))
		if len(images) > 0 {
			return images[0].advise(tx, f.Tenant, refusal)
		}
		return refusal.Do("meet these requirements in the same change, or ask an admin to change the rule")
	}
	return nil
}

// complianceWarnings are the notes for a plan with the changes of tx.
func complianceWarnings(tx *Tx) (notes []api.Note) {
	listed := map[string]bool{}
	for f := range newViolations(tx, api.ComplianceWarn, api.ComplianceRefuse) {
		note := api.Note{Severity: api.SeverityWarning, Code: "compliance_violation", Text: violationText(tx, f)}
		if len(notes) == complianceWarningsMax {
			note.Text = "further violations of compliance rules are omitted"
			return append(notes, note)
		}
		key := api.Key(f.Tenant, f.VM)
		if _, written := tx.changed(rowRef{api.KindVM, key}); written {
			note = note.On(api.KindVM, key)
		}
		if !listed[note.Text] {
			listed[note.Text] = true
			notes = append(notes, note)
		}
	}
	return notes
}

// violationText names only a VM that tx has written: the user may not be allowed to see the others.
func violationText(tx *Tx, f api.ComplianceFinding) string {
	subject := "a VM of the backup policy"
	if _, written := tx.changed(rowRef{api.KindVM, api.Key(f.Tenant, f.VM)}); written {
		subject = "vm " + f.VM
	}
	text := fmt.Sprintf("%s would violate compliance rule %s, which requires: %s", subject, f.Rule, strings.Join(f.Missing, ", "))
	if len(f.Reasons) > 0 {
		text += " (" + strings.Join(f.Reasons, "; ") + ")"
	}
	return text
}

// newViolations yields the requirements that tx breaks, of the rules with one of these modes. It omits those that were
// already unmet, so that a VM can be repaired one step at a time.
func newViolations(tx *Tx, modes ...string) iter.Seq2[api.ComplianceFinding, []ImageViolation] {
	return func(yield func(api.ComplianceFinding, []ImageViolation) bool) {
		if ComplianceRules.Len(tx) == 0 {
			return
		}
		if tx.b.sys.complianceRules == nil {
			tx.b.sys.complianceRules = slices.Collect(ComplianceRules.All(tx))
		}
		former := formerVMs(tx)
		for _, vm := range affectedVMs(tx) {
			was, backedUp := former[vm.ID], HasBackupPolicy(tx, vm)
			if _, edited := tx.changed(rowRef{api.KindVM, VMs.key(vm)}); !edited {
				was = vm
			}
			for _, r := range tx.b.sys.complianceRules {
				if !slices.Contains(modes, r.Enforce) || !r.Covers(vm) {
					continue
				}
				missing := r.Missing(vm, backedUp)
				if len(missing) > 0 && was != nil && r.Covers(was) {
					old := r.Missing(was, hadBackupPolicy(tx, was))
					missing = slices.DeleteFunc(missing, func(m string) bool { return slices.Contains(old, m) })
				}
				finding := api.ComplianceFinding{Rule: r.Name, Tenant: vm.Tenant, VM: vm.Name, Missing: missing}
				images := newImageViolations(tx, r, was, vm)
				AddViolations(&finding, images)
				if len(finding.Missing) > 0 && !yield(finding, images) {
					return
				}
			}
		}
	}
}

// affectedVMs lists the VMs that tx has written, and those that it has removed from a backup policy.
func affectedVMs(tx *Tx) (vms []*api.VM) {
	seen := map[*api.VM]bool{}
	add := func(vm *api.VM) {
		if vm != nil && !seen[vm] && !IsTestVM(tx, vm) {
			vms, seen[vm] = append(vms, vm), true
		}
	}
	for _, c := range tx.changes {
		_, written := sides[api.VM](c)
		add(written)
		if before, after := sides[api.BackupPolicy](c); before != nil {
			for vm := range VMs.Prefix(tx, before.Tenant+"/") {
				if backsUp(before, vm) && !backsUp(after, vm) {
					add(vm)
				}
			}
		}
	}
	return vms
}
