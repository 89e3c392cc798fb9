package control

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// routeMigration sends a migration to the VM's owner, with the destination that
// placement chose or agreed to. A refusal ends it before anything has moved.
func (t *tasks) routeMigration(s *survey, task *api.Task) route {
	out := t.routeToOwner(s.view, task)
	if out.end != "" || out.wait {
		return out
	}
	vm := fsm.VMs.Get(s.view, task.Object)
	i := fsm.Instances.Get(s.view, vm.ID)
	active := i.State == api.InstanceRunning || i.Sleeping
	if i.Migration != nil || vm.On() && !active && i.State != api.InstanceStopped && i.State != api.InstanceFailed {
		return route{wait: true} // a former try is being given up, or the guest starts
	}
	if !fsm.Runnable(s.view, vm).On() && awaitsDisks(s.view, vm) {
		return route{wait: true}
	}
	var args api.MigrateArgs
	if len(task.Args) > 0 {
		if err := json.Unmarshal(task.Args, &args); err != nil {
			return route{end: api.TaskFailed, err: api.Invalid("args", "cannot be parsed: %v", err).On(api.KindTask, task.Name)}
		}
	}
	if args.Node == "" && promotedSince(s.view, vm, task) {
		const text = "has already left its node, because its standby on %s took over"
		return route{end: api.TaskFailed, err: api.Errorf(api.CodeConflict, text, i.Owner).On(api.KindVM, task.Object)}
	}
	if reasons := fsm.MigrationObstacles(s.view, vm); len(reasons) > 0 {
		d := t.c.placer.Begin(s.view).Move(vm, i.Owner, args, s.now) // in a round of its own: it takes no room
		return route{end: api.TaskFailed, err: fsm.MigrationRefusal(vm, reasons, &d)}
	}
	if task.NotBefore.After(s.now) {
		return out // not yet: nothing is decided before its time
	}
	if s.round == nil {
		s.round = t.c.placer.Begin(s.view)
	}
	d := s.round.Move(vm, i.Owner, args, s.now)
	if d.Node == "" {
		to := args.Node
		if to == "" && task.Decision != nil {
			to = task.Decision.Node
		}
		if n := fsm.Nodes.Get(s.view, to); task.Attempt > 0 && n != nil && n.Lease == api.NodeLive && !n.Hypervisor.Healthy {
			return route{wait: true} // it broke off because the hypervisor there ended: until that is back, or the deadline
		}
		return route{end: api.TaskFailed, err: fsm.MigrationRefusal(vm, nil, &d)}
	}
	if step := fsm.StandbyMigrationWait(s.view, vm, task, d.Node, s.now); step != "" {
		awaitStandby(s, task, vm, d.Node, step)
		return route{wait: true}
	}
	if move := i.Balanced; move != nil && move.Task == task.Name {
		d.Summary = "automatic balancing: " + move.Reason
	}
	out.decision = &d
	return out
}

// promotedSince reports whether a VM has moved to its standby after a task was submitted.
func promotedSince(view *fsm.View, vm *api.VM, task *api.Task) bool {
	s := fsm.LocalStandbys.Get(view, vm.ID)
	return s != nil && s.Promoted != nil && s.Promoted.At.After(task.CreatedAt)
}

// standbyLook is the time between two looks at a migration that waits for its VM's standby.
const standbyLook = 500 * time.Millisecond

// awaitStandby shows the step that a migration waits for, and has the standby verified.
func awaitStandby(s *survey, task *api.Task, vm *api.VM, node, step string) {
	s.due(s.now.Add(standbyLook))
	shown := strings.HasPrefix(task.Step, api.CleanText(step, api.TextLengthMax)) // the standby's node appends its figures
	if !shown || fsm.LocalStandbys.Get(s.view, vm.ID).VerifyAfter.Before(task.CreatedAt) {
		entry := fsm.AwaitStandby.Entry(fsm.MigrationWait{Task: task.Name, Node: node})
		s.moves = append(s.moves, move{task: task.Name, entries: []fsm.Entry{entry}})
	}
}

// awaitsDisks reports whether a volume of the VM is still being created, e.g. by the edit that changed its hypervisor.
func awaitsDisks(view *fsm.View, vm *api.VM) bool {
	for _, v := range fsm.LocalVolumes(view, vm) {
		for r := range fsm.Replicas.By(view, "of_id", v.ID) {
			if r.State == api.ReplicaPending {
				return true
			}
		}
	}
	return fsm.Restoring(view, vm) && !fsm.RestoreFailed(view, vm)
}
