package standby

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// prepareGrace is how long a node may take to create the volumes and the store of a standby.
const prepareGrace = 10 * time.Minute

func judgeVMs(r *service.Report) {
	if fsm.LocalStandbys.Len(r.View) == 0 && fsm.FormerCopies.Len(r.View) == 0 {
		return
	}
	for vm := range r.VMs() {
		if s := fsm.LocalStandbys.Get(r.View, vm.ID); s != nil && !inventory.FailedOver(r.View, vm) {
			status := Status(r.View, s, r.Now)
			judgeReplication(r, vm, s, &status)
			judgeFailover(r, vm, s, &status)
		}
		for f := range fsm.FormerCopies.By(r.View, "vm_id", vm.ID) {
			if f.Diverged {
				judgeFormerCopy(r, &vm.Meta, keyOf(vm), f)
				break
			}
		}
	}
}

func judgeReplication(r *service.Report, vm *api.VM, s *api.LocalStandby, status *api.StandbyStatus) {
	c := r.Check(&vm.Meta, api.EventStandbyFailing)
	advise(r, c, vm, s, status)
	subject := "the standby of vm " + keyOf(vm)
	switch {
	case status.State == api.StandbyReady && r.Reachable(status.Node):
		c.OK("%s on %s is ready; a failover would lose %s", subject, status.Node, lossText(*status.Loss))
	case status.State == api.StandbyBlocked || status.State == api.StandbyFailingOver:
		c.Unknown("%s gets no updates until the VM has a node again", subject)
	case fsm.NodeUpdating(r.View, status.From) || fsm.NodeUpdating(r.View, status.Node) || movedByUpdate(r.View, vm):
		c.Unknown("%s is waiting for a host update%s", subject, service.ReasonText(status.Reason))
	case r.Down(status.Node) && len(s.Snapshots) > 0:
		c.Fail("%s is on node %s, which is unreachable; a new standby would end the snapshots in it", subject, status.Node).
			Because(api.KindNode, status.Node)
	case r.Down(status.Node):
		c.Fail("%s is on node %s, which is unreachable", subject, status.Node).Because(api.KindNode, status.Node)
	case r.Down(status.From):
		c.Fail("%s gets no updates from node %s, which is unreachable", subject, status.From).Because(api.KindNode, status.From)
	case draining(r.View, status.Node) && len(s.Snapshots) == 0:
		c.Unknown("%s is waiting to be moved by the drain of node %s", subject, status.Node)
	case status.State == api.StandbyReady:
		c.Unreported(status.Node)
	case status.State == api.StandbyLagging:
		c.Fail("%s is %s behind, and its RPO is %s: %s", subject, api.TimeSpan(*status.Loss), api.TimeSpan(status.RPO), status.Reason)
	case status.State == api.StandbyCopying && !stalled(r, vm, s):
		c.Unknown("%s has no complete copy yet: %s", subject, status.Reason)
	default:
		c.Fail("%s is failing: %s", subject, status.Reason)
	}
}

// stalled reports whether a first copy has waited too long for the standby's node.
func stalled(r *service.Report, vm *api.VM, s *api.LocalStandby) bool {
	problem, _ := fsm.StandbyTargetProblem(r.View, vm, s)
	return s.Node != "" && problem != "" && r.Now.Sub(s.ModifiedAt) > prepareGrace
}

func draining(view *fsm.View, node string) bool {
	for t := range fsm.Tasks.By(view, "object", api.KindNode+"/"+node) {
		if t.Verb == api.TaskDrain && !t.Ended() {
			return true
		}
	}
	return false
}

func movedByUpdate(view *fsm.View, vm *api.VM) bool {
	for u := range fsm.NodeUpdates.All(view) {
		if fsm.NodeUpdating(view, u.Name) && slices.Contains(u.Moved, vm.ID) {
			return true
		}
	}
	return false
}

// judgeFailover reports only a blocked failover. Whether a future one would work is the condition ha_not_ready.
func judgeFailover(r *service.Report, vm *api.VM, s *api.LocalStandby, status *api.StandbyStatus) {
	rebooting := s.ShutDown != nil && fsm.NodeUpdating(r.View, status.From) || fsm.RebootExpected(r.View, status.From, r.Now)
	if status.State == api.StandbyBlocked && !rebooting {
		c := r.Check(&vm.Meta, api.EventStandbyBlocked)
		advise(r, c, vm, s, status)
		c.Fail("vm %s needs an operator: %s", keyOf(vm), status.Reason)
		if r.Down(status.From) {
			c.Because(api.KindNode, status.From)
		}
	}
}

// judgeOrphans reports the unsaved writes of a deleted VM on the first of its former volumes.
func judgeOrphans(r *service.Report) {
	for f := range fsm.FormerCopies.All(r.View) {
		if f.Diverged && vmByID(r.View, f.Definition.VM.ID) == nil {
			judgeFormerCopy(r, &fsm.StandbyVolumeOf(r.View, f.Disks[0]).Meta, keyOf(&f.Definition.VM), f)
		}
	}
}

func judgeFormerCopy(r *service.Report, object *api.Meta, vm string, f *api.FormerCopy) {
	const text = "vm %s may have writes on node %s that were not replicated; %s"
	c := r.Check(object, api.EventWritesLeftBehind)
	switch {
	case f.Error != "":
		c.Fail(text, vm, f.Node, "saving them as a backup has failed: "+f.Error)
		c.Manually("Free space on node %s, or repair its storage. It then saves the writes.", f.Node)
	case r.Reachable(f.Node):
		c.Fail(text, vm, f.Node, "the node has not saved them as a backup yet")
		c.Manually("Keep node %s running until it has saved the writes.", f.Node)
	default:
		c.Fail(text, vm, f.Node, "keep its disks, because it saves them as a backup when it returns")
		c.Manually("Bring node %s back with its disks. Do not reinstall or remove it.", f.Node)
	}
}
