package service

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// verdictWait is how long after the expiry time the leader may need to find that a silent node is unmanaged.
const verdictWait = 10 * time.Second

// Unmanaged reports whether a node's agent is away while its VMs keep running. Only a leader keeps that evidence current.
func (r *Report) Unmanaged(node string) bool {
	n := fsm.Nodes.Get(r.View, node)
	return n != nil && n.Unmanaged() && r.Status.Leader != ""
}

// LostWhileOn reports whether a node has failed over while it was unmanaged, so that its VMs without HA may still run. n may be nil.
func LostWhileOn(n *api.Node) bool {
	return n != nil && n.Lost && n.Absence != nil && n.Absence.Unmanaged
}

// Undecided reports whether a node is down, and its guarantors have yet to say whether they hear its supervisor.
func (r *Report) Undecided(node string) bool {
	n := fsm.Nodes.Get(r.View, node)
	return r.Down(node) && n != nil && holdsPeerLease(n) && r.Status.Leader != "" && fsm.FailoverOff(r.View) == ""
}

// AwaitsVerdict reports whether a node with a peer lease has been silent too briefly to tell whether its host is still on.
func AwaitsVerdict(view *fsm.View, node *api.Node, now time.Time) bool {
	lease := fsm.Leases.Get(view, node.Name)
	if lease == nil || !holdsPeerLease(node) {
		return false
	}
	times := fsm.TimesOf(node)
	return view.Time().Sub(lease.ModifiedAt) > times.Off() && now.Sub(lease.ModifiedAt) < times.Expiry+verdictWait
}

func holdsPeerLease(n *api.Node) bool { return n.AcceptsWork() && len(n.PeerLease.Guarantors) > 0 }
