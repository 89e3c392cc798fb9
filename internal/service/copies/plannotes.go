package copies

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// warningsMax is how many destroyed copies one plan names.
const warningsMax = 200

// planNotes has to run before other services remove their bookkeeping rows from the plan.
func planNotes(c service.Caller, plan *service.Plan) error {
	before := inventory.New(plan.Before, c.Now())
	after := inventory.New(plan.After, c.Now())
	tenants := map[string]bool{}
	for _, change := range plan.Changes {
		if tenant := destroysDataOf(plan, change); tenant != "" {
			tenants[tenant] = true
		}
		if t := fsm.Tasks.Get(plan.After, change.Key); change.Kind == api.KindTask && t != nil && t.Verb == api.TaskStandbyPromote {
			if vm := fsm.VMs.Get(plan.Before, t.Object); vm != nil && !t.Ended() && !fsm.LastRoundPossible(plan.Before, vm) {
				plan.Notes = append(plan.Notes, newerWarnings(c, before, vm, api.CopyStandby)...)
			}
		}
		if change.Kind == api.KindNode && len(change.After) == 0 {
			plan.Notes = append(plan.Notes, removalWarnings(c, plan, before, change.Key)...)
		}
	}
	var warnings []string
	for _, tenant := range slices.Sorted(maps.Keys(tenants)) {
		for _, vm := range before.Owners(tenant) {
			warnings = append(warnings, destroyedWarnings(c, vm, before.Of(vm), after)...)
		}
	}
	if more := len(warnings) - warningsMax; more > 0 {
		warnings = append(warnings[:warningsMax], fmt.Sprintf("%s%d more last or newest copies are lost", api.PlanWarning, more))
	}
	plan.Notes = slices.Concat(plan.Notes, warnings, poweredOffNotes(c, plan, after), migrationWarnings(c, plan, before))
	return nil
}

// destroysDataOf names the tenant that may lose a volume, a backup or a recovery point through a change; empty: none does.
func destroysDataOf(plan *service.Plan, change api.Change) (tenant string) {
	switch change.Kind {
	case api.KindRecoveryPlan:
		if was := fsm.RecoveryPlans.Get(plan.Before, change.Key); was != nil {
			tenant = was.Tenant
		}
	case api.KindBackup:
		was := fsm.Backups.Get(plan.Before, change.Key)
		is := fsm.Backups.Get(plan.After, change.Key)
		if was != nil && (is == nil || is.State == api.BackupDeleting) {
			tenant = was.Tenant
		}
	case api.KindReplica:
		was := fsm.Replicas.Get(plan.Before, change.Key)
		is := fsm.Replicas.Get(plan.After, change.Key)
		if was != nil && was.Kind == api.KindVolume && (is == nil || is.Delete || is.State == api.ReplicaLost) {
			tenant, _ = api.SplitKey(was.Of)
		}
	}
	return tenant
}

// destroyedWarnings names each copy that has the newest data of a disk, and that the next state no longer holds.
func destroyedWarnings(c service.Caller, vm *api.VM, copies []*inventory.Copy, after *inventory.Inventory) (warnings []string) {
	if vm.Name == "" {
		return nil // the plan names separate volumes anyway
	}
	copies = slices.DeleteFunc(copies, func(one *inventory.Copy) bool { return !one.MayExist() || one.Kind == api.CopySnapshot })
	for _, one := range copies {
		for _, part := range one.Parts {
			if after.Holds(one, part) || len(Visible(c, []*inventory.Copy{one})) == 0 {
				continue
			}
			if text := lossText(c, one, part, copies, after); text != "" {
				warnings = append(warnings, warning(vm, "%s", text))
			}
		}
	}
	return warnings
}

// lossText is empty if another copy makes up for a destroyed part. One that is unreachable cannot replace one that is reachable.
func lossText(c service.Caller, gone *inventory.Copy, part inventory.Part, copies []*inventory.Copy, after *inventory.Inventory) string {
	disk := "disk " + cmp.Or(part.Disk, part.Name)
	if disk == "disk " {
		disk = "a former disk"
	}
	subject := gone.Dated()
	if gone.Kind == api.CopyDisk {
		subject = "its volume" + service.OnNode(gone.Node)
	}
	if gone.Diverged && gone.Kind != api.CopyStandby && (gone.Stored == nil || gone.Stored.Diverged) {
		return fmt.Sprintf("loses %s, which may have writes that no other copy of %s has", subject, disk)
	}
	for _, other := range copies {
		same := other.Same(part)
		if same == nil || other == gone || gone.Reachable() && !other.Reachable() {
			continue
		}
		stays := after.Holds(other, *same)
		switch {
		case other.Newer(gone) || stays && !gone.Newer(other):
			return ""
		case stays && len(Visible(c, []*inventory.Copy{other})) > 0:
			return fmt.Sprintf("loses %s, the newest copy of %s; the next is %s", subject, disk, other.Dated())
		case stays:
			return fmt.Sprintf("loses %s, the newest copy of %s", subject, disk)
		}
	}
	return fmt.Sprintf("loses %s, the last usable copy of %s", subject, disk)
}

// removalWarnings names the VMs and stores that become unreachable with a removed node.
func removalWarnings(c service.Caller, plan *service.Plan, before *inventory.Inventory, node string) (warnings []string) {
	var vms []string
	for _, one := range Visible(c, before.OnNode(node)) {
		if key := api.Key(one.Tenant, one.VM); one.Kind == api.CopyDisk && !slices.Contains(vms, key) {
			vms = append(vms, key)
		}
	}
	if len(vms) > 0 {
		warnings = append(warnings, fmt.Sprintf("%sthese VMs cannot start without their disks on node %s: %s; to use their other copies, run: "+
			"debvisor vm recover --lost --all-tenants", api.PlanWarning, node, service.FirstOf(vms)))
	}
	for state := range fsm.BackupStoreStates.All(plan.After) {
		if state.Node == node && c.Sees(api.KindBackupStore, state.Name) {
			warnings = append(warnings, fmt.Sprintf("%sbackup store %s is on node %s; its backups are unavailable unless other nodes have its "+
				"directory mounted", api.PlanWarning, state.Name, node))
		}
	}
	return warnings
}
