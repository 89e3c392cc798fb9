package power

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// verdictWait is how long after the expiry time the leader may need to find that a silent node is unmanaged.
const verdictWait = 10 * time.Second

// StrandedGuests lists the VMs that a shutdown cannot stop, because they keep running without their agent. No host may power off
// meanwhile, because these guests depend on the others for their leases, and perhaps for their storage.
func StrandedGuests(view *fsm.View, now time.Time) (vms []*api.VM) {
	for node := range fsm.Nodes.All(view) {
		if !node.Unmanaged() && !awaitsVerdict(view, node, now) {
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

// awaitsVerdict reports whether a node with a peer lease has been silent too briefly to tell whether its host is still on.
func awaitsVerdict(view *fsm.View, node *api.Node, now time.Time) bool {
	lease := fsm.Leases.Get(view, node.Name)
	if lease == nil || !node.AcceptsWork() || len(node.PeerLease.Guarantors) == 0 {
		return false
	}
	times := fsm.TimesOf(node)
	return view.Time().Sub(lease.ModifiedAt) > times.Off() && now.Sub(lease.ModifiedAt) < times.Expiry+verdictWait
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
