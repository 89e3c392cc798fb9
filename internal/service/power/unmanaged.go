package power

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// StrandedGuests lists the VMs that a shutdown cannot stop, because they keep running without their agent. No host may power off
// meanwhile, because these guests depend on the others for their leases, and perhaps for their storage.
func StrandedGuests(view *fsm.View, now time.Time) (vms []*api.VM) {
	for node := range fsm.Nodes.All(view) {
		if !node.Unmanaged() && !service.AwaitsVerdict(view, node, now) {
			continue
		}
		for i := range fsm.Instances.By(view, "owner", node.Name) {
			if i.State != api.InstanceStopped && i.State != api.InstanceFailed {
				vms = slices.AppendSeq(vms, fsm.VMs.By(view, fsm.IndexObjectID, i.Name))
			}
		}
	}
	return vms
}

// guestsLeft lists each VM that the shutdown waits for once.
func guestsLeft(view *fsm.View) []*api.VM {
	vms := fsm.GuestsToStop(view)
	for _, vm := range StrandedGuests(view, view.Time()) {
		if !slices.ContainsFunc(vms, func(listed *api.VM) bool { return listed.ID == vm.ID }) {
			vms = append(vms, vm)
		}
	}
	return vms
}
