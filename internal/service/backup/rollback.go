package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// rollbackNotes warns of the labels that a snapshot rollback takes from a VM, and of the protection that depends on them.
// t may be any task, or nil.
func rollbackNotes(c service.Caller, view *fsm.View, t *api.Task) []string {
	var args api.SnapshotRevertArgs
	if t == nil || t.Verb != api.TaskSnapshotRevert || t.Ended() || json.Unmarshal(t.Args, &args) != nil {
		return nil
	}
	vm := fsm.VMs.Get(view, t.Object)
	if vm == nil {
		return nil
	}
	snapshot := fsm.Snapshots.Get(view, api.Key(vm.Tenant, api.SnapshotName(vm.Name, args.Name)))
	if snapshot == nil || snapshot.Definition == nil {
		return nil
	}
	after := fsm.Restored(vm, snapshot)
	var lost []string
	for key, value := range vm.Labels {
		if key != api.ManagedLabel && after.Labels[key] != value {
			lost = append(lost, key+"="+value)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	slices.Sort(lost)
	labels := strings.Join(lost, " ")
	warning := fmt.Sprintf("%svm %s loses the labels %s", api.PlanWarning, vm.Name, labels)
	if left := lostProtection(c, view, vm, &after); len(left) > 0 {
		warning += ", and so leaves " + strings.Join(left, ", ")
	}
	return []string{fmt.Sprintf("%s; to keep them, then run: debvisor vm label %s %s", warning, vm.Name, labels)}
}

// lostProtection names the policies and plans that cover a VM only before a change.
func lostProtection(c service.Caller, view *fsm.View, before, after *api.VM) (names []string) {
	policies := fsm.NewPolicyIndex(view)
	remaining := policies.Covering(after)
	for _, p := range policies.Covering(before) {
		if !slices.Contains(remaining, p) && c.Sees(api.KindBackupPolicy, api.Key(p.Tenant, p.Name)) {
			names = append(names, "backup policy "+p.Name)
		}
	}
	for p := range fsm.RecoveryPlans.Prefix(view, before.Tenant+"/") {
		if p.Covers(before) && !p.Covers(after) && c.Sees(api.KindRecoveryPlan, api.Key(p.Tenant, p.Name)) {
			names = append(names, "recovery plan "+p.Name)
		}
	}
	return names
}
