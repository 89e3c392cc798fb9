package peerlease

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

const noteCode = "peer_leases"

const withoutPeerLeases = "without peer leases, VMs with watchdog HA freeze when their agent, the leader or " +
	"the system disks stall for a few seconds, and are killed if their agent stays away"

func planNotes(c service.Caller, plan *service.Plan) error {
	switch was, is := fsm.PeerLeasesOn(plan.Before), fsm.PeerLeasesOn(plan.After); {
	case is && !was:
		noteTurningOn(plan)
	case was && !is && service.PeerLeasesActive(plan.Before):
		plan.Add(plannote.Warning(noteCode, withoutPeerLeases).On(api.KindConfig, api.ConfigName))
	}
	noteWaiting(plan)
	for _, node := range forcedOver(plan, c.Now()) {
		noteFailover(plan, node.Name)
	}
	for _, o := range plan.Operations {
		var in fsm.NodeFailOver
		if o.Op == fsm.FailOverNode.Op() && json.Unmarshal(o.Body, &in) == nil {
			noteFailover(plan, in.Node)
		}
		var off fsm.NodeConfirmOff
		if o.Op == fsm.ConfirmOffNode.Op() && json.Unmarshal(o.Body, &off) == nil {
			noteConfirmOff(plan, fsm.Nodes.Get(plan.Before, off.Node))
		}
	}
	return nil
}

// noteConfirmOff stands in for the check of the supervisor, which takes too long for a plan. node may be nil.
func noteConfirmOff(plan *service.Plan, node *api.Node) {
	const text = "the host of node %s %s; confirm-off is refused while the host is on, so power it off first, or start its agent"
	switch {
	case service.LostWhileOn(node):
		plan.Add(plannote.Warning(noteCode, text, node.Name, "was on when it failed over").On(api.KindNode, node.Name))
	case node != nil && node.Unmanaged():
		plan.Add(plannote.Warning(noteCode, text, node.Name, "is on, and only its agent is away").On(api.KindNode, node.Name))
	}
}

func noteTurningOn(plan *service.Plan) {
	if plan.Before.ClusterVersion() != plan.After.ClusterVersion() {
		plan.Add(plannote.Info(noteCode, "this turns peer leases on, also if you had turned them off; to keep them off, "+
			"set peer_leases to false after the activation"))
		if !service.PeerLeasesActive(plan.After) {
			plan.Add(plannote.Info(noteCode, "they stay idle until a node has a watchdog, and then need UDP port 7444 between all nodes"))
			return
		}
	}
	plan.Add(plannote.Info(noteCode, "the supervisors need a UDP port open between all nodes: the cluster port plus one (7444), "+
		"unless peer_port in agent.hcl names another"))
	plan.Add(plannote.Info(noteCode, "a node whose agent is away keeps its VMs for %s before they fail over",
		api.TimeSpan(fsm.Settings(plan.After).UnmanagedFor())))
	var names []string
	for node := range fsm.Nodes.All(plan.After) {
		if !hasWatchdog(node) {
			names = append(names, node.Name)
		}
	}
	setsUpHosts := slices.ContainsFunc(plan.Operations, func(o fsm.Operation) bool { return o.Op == fsm.SetUpHA.Op() })
	if len(names) > 0 && !setsUpHosts {
		plan.Add(plannote.Warning(noteCode, "remember that nodes without a watchdog need a supervisor too: %s; "+
			"unless you already have, run there: systemctl enable --now debvisor-supervisor", strings.Join(names, ", ")))
	}
}

// noteFailover says what happens to each running VM of the node.
func noteFailover(plan *service.Plan, node string) {
	fates, _ := plan.Fates(plan.After) // a cluster that is too large to simulate gets notes without destinations
	byVM := map[string]api.Fate{}
	for _, fate := range fates {
		byVM[fate.VM] = fate
	}
	for i := range fsm.Instances.By(plan.Before, "owner", node) {
		if vm := fsm.VMs.Get(plan.Before, i.VM); vm != nil && vm.On() {
			plan.Add(failoverNote(i, byVM[i.VM]).On(api.KindVM, i.VM))
		}
	}
}

func failoverNote(i *api.Instance, fate api.Fate) api.Note {
	stop := "is force stopped"
	if i.Guard == api.HAStorage {
		stop = "is cut off from its disks"
	}
	switch {
	case i.Guard == "":
		return plannote.Info(plannote.Failover, "vm %s has no HA protection, and keeps running on node %s", i.VM, i.Owner)
	case fate.VM == "":
		return plannote.Warning(plannote.Failover, "vm %s %s, and restarts on another node if one is eligible", i.VM, stop)
	case !fate.Survives:
		return plannote.Warning(plannote.Failover, "vm %s %s, and stays down: %s", i.VM, stop, fate.Reason)
	case fate.Loss != nil:
		return plannote.Warning(plannote.Failover, "vm %s %s, and restarts from its standby on %s, losing up to %s of writes",
			i.VM, stop, fate.To, api.TimeSpan(*fate.Loss))
	}
	return plannote.Warning(plannote.Failover, "vm %s %s, and restarts on %s", i.VM, stop, fate.To)
}
