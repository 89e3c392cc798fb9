package backup

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// judgeCoverage fails a VM that no policy covers, although last, one of its backups, was made by a policy. last may be nil.
func judgeCoverage(r *service.Report, vm *api.VM, last *api.Backup) {
	if last == nil || vm.ExcludedFrom(last.Policy) {
		return
	}
	c := r.Check(&vm.Meta, api.EventBackupsEnded)
	c.Reveals = api.KindBackup
	const text = "vm %s is no longer backed up, because policy %s %s; if that is intended, run: debvisor backup exclude %s"
	fail := func(why string) { c.Fail(text, c.Key(), last.Policy, why, vm.Name+service.TenantFlag(vm.Tenant)) }
	key := api.Key(vm.Tenant, last.Policy)
	switch policy := fsm.BackupPolicies.Get(r.View, key); {
	case policy == nil:
		c.Do("backup-policy create NAME --store %s --all-vms --every 24h", last.Store)
		fail("was deleted")
	case policy.Disabled:
		c.Repair(cmdline.EnableBackupPolicy(policy.Name)).Because(api.KindBackupPolicy, key)
		c.Superseded = true // by backup_policy_idle
		fail("is disabled")
	case policy.ByName():
		c.Manually("Add the VM to policy %s again.", policy.Name).See("history backup_policy/%s", policy.Name)
		fail("no longer names it")
	case policy.ModifiedAt.After(last.Time): // the mistake may be in the policy, and a new label could end other protections
		c.Manually("Correct the labels that policy %s selects, or those of the VM.", policy.Name).See("history backup_policy/%s", policy.Name)
		fail("now requires " + strings.Join(missingLabels(policy, vm), " "))
	default:
		c.Repair(cmdline.Command{Words: append([]string{"vm", "label", vm.Name}, missingLabels(policy, vm)...)})
		fail("requires " + strings.Join(missingLabels(policy, vm), " "))
	}
}

func missingLabels(policy *api.BackupPolicy, vm *api.VM) []string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(policy.VMs)) {
		if vm.Labels[key] != policy.VMs[key] {
			pairs = append(pairs, key+"="+policy.VMs[key])
		}
	}
	return pairs
}
