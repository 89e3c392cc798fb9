package update

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

const scopedNote = "host_update"

// noteScoped puts the prediction of a reboot or an upgrade into the plan of its task, which the panel's dialogs show.
func noteScoped(c service.Caller, plan *service.Plan, op string, body []byte) {
	var task fsm.TaskSubmit
	var args api.UpdateArgs
	if op != fsm.SubmitTask.Op() || json.Unmarshal(body, &task) != nil || task.Verb != api.TaskUpdate {
		return
	}
	if json.Unmarshal(task.Args, &args) != nil || args.Scope != api.UpdateScopeReboot && args.Scope != api.UpdateScopeDebvisor {
		return
	}
	predicted := predict(c, plan.Before, &args)
	for _, n := range predicted.Nodes {
		if args.Scope == api.UpdateScopeReboot {
			plan.Add(plannote.Info(scopedNote, "node %s is drained, and its host reboots", n.Node))
		} else if !n.Release.Current() {
			plan.Add(plannote.Info(scopedNote, "node %s goes from release %s to %s", n.Node, n.Release.Running, n.Release.Target()))
		}
		if n.Migrations > 0 {
			plan.Add(plannote.Info(scopedNote, "VMs that migrate away from node %s and back: %d", n.Node, n.Migrations))
		}
		for _, vm := range n.Unmovable {
			plan.Add(plannote.Warning(scopedNote, "vm %s on node %s will be shut down and restarted: %s", vm.VM, n.Node, vm.Reason))
		}
	}
	for _, note := range slices.Concat(predicted.Notes, cephNotes(c, plan.Before, &args, predicted.Nodes)) {
		plan.Add(plannote.Info(scopedNote, "%s", note))
	}
}
