package rounds

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// needsNode reports whether a standby should go to another node. urgent says that a user waits for it.
func (l *look) needsNode(vm *api.VM, s *api.LocalStandby, urgent bool) bool {
	from := fsm.DiskNode(l.view, vm)
	node := fsm.Nodes.Get(l.view, s.Node)
	pinned := fsm.Nodes.Get(l.view, vm.Standby.Node)
	pool := fsm.Pools.Get(l.view, vm.Standby.Pool)
	switch {
	case s.Node == "":
		return !l.awaitsFormerCopy(vm, urgent)
	case node == nil:
		return true
	case s.Node == from:
		return urgent || !l.returnsAfterUpdate(vm)
	case pinned != nil && !pinned.Witness && pinned.Name != from:
		return pinned != node
	case !l.live(s.Node):
		return fsm.ActiveUpdate(l.view, s.Node) == nil && (urgent || l.now.Sub(node.ModifiedAt) >= replaceWait)
	case node.Hypervisor.Healthy && !fsm.NodeRuns(l.view, node, vm):
		return true
	}
	return pool != nil && pool.Name != s.Pool && !pool.On(s.Node)
}

// awaitsFormerCopy reports whether the disks that a VM has left are about to become its standby, which spares a full copy.
func (l *look) awaitsFormerCopy(vm *api.VM, urgent bool) bool {
	for f := range fsm.FormerCopies.By(l.view, "vm_id", vm.ID) {
		problem, passing := fsm.StandbyStoreProblem(l.view, f.Node)
		saving := l.live(f.Node) && f.Error == "" && (problem == "" || passing)
		if saving || !urgent && l.now.Sub(f.CreatedAt) < replaceWait {
			return true
		}
	}
	return false
}

// returnsAfterUpdate reports whether a rolling update has moved a VM, and will move it back.
func (l *look) returnsAfterUpdate(vm *api.VM) bool {
	for u := range fsm.NodeUpdates.All(l.view) {
		if fsm.ActiveUpdate(l.view, u.Name) != nil && u.Phase != api.UpdateSync && slices.Contains(u.Moved, vm.ID) {
			return true
		}
	}
	return false
}

// relocate looks for another node. It returns false if there is none, and the standby can continue where it is.
func (l *look) relocate(vm *api.VM, s *api.LocalStandby) bool {
	if l.placed {
		return true
	}
	from := fsm.DiskNode(l.view, vm)
	nodes, why := l.cluster().StandbyNodes(vm, from)
	if len(nodes) > 0 {
		why = l.prepare(s, nodes)
	}
	l.placed = why == ""
	if !l.placed && s.Node != from && s.Node != "" {
		return false
	}
	l.fail(s, why)
	return true
}

// prepare gives a standby its volumes on the first node that can hold them, or says why the best one cannot. It tries each in a
// dry run, because a refusal would be added to the audit log at every attempt.
func (l *look) prepare(s *api.LocalStandby, nodes []string) (why string) {
	for _, node := range nodes[:min(len(nodes), api.CandidatesMax)] {
		entry := fsm.PrepareStandby.Entry(fsm.StandbyPlacement{VM: s.Name, Node: node})
		trial := entry
		trial.Time = l.now
		trial.By = "control"
		_, _, err := l.State.Plan([]fsm.Entry{trial})
		if err == nil {
			l.due = append(l.due, entry)
			return ""
		}
		refusal := api.AsError(err)
		if refusal.Kind == api.KindTenant {
			return "the standby exceeds the quota of tenant " + refusal.Key + "; see: debvisor tenant usage " + refusal.Key
		}
		why = cmp.Or(why, "node "+node+" cannot hold the standby: "+refusal.Message)
	}
	return why
}
