package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Disturbance is an update or a configuration change of a host, which may take its node out of service.
type Disturbance struct {
	Node    string
	Reboots bool
	Silent  []string // nodes that have just failed to answer, which the state may not show yet

	config  string   // the host configuration or network that is rolled out; empty: an update
	batch   []string // nodes that this configuration is already changing
	claimed bool     // the node itself asks, which proves that it is reachable
}

// Obstacle says why the node may not be disturbed now; nil: it may. A node that is not known to be reachable counts as down.
func (d Disturbance) Obstacle(r Reader) *api.Error {
	var reason string
	switch n := Nodes.Get(r, d.Node); {
	case n == nil || !d.claimed && !NodeReachable(n, d.Silent):
		reason = hostUnreachable
	case d.configuring(r, d.Node):
		reason = "a host configuration is being applied"
	case d.config != "" && heldByUpdate(r, d.Node):
		reason = hostUpdating
	default:
		return d.QuorumObstacle(r)
	}
	return api.Errorf(api.CodeConflict, "%s", reason).On(api.KindNode, d.Node)
}

// NodeReachable reports whether a node is in contact with the leader, holds its lease, and is not among the silent ones.
func NodeReachable(n *api.Node, silent []string) bool {
	return !n.Unheard && (n.Witness || n.AcceptsWork()) && !slices.Contains(silent, n.Name)
}

// configuring reports whether a host configuration or network is changing a node.
func (d Disturbance) configuring(r Reader, node string) bool {
	for s := range HostStates.By(r, "node", node) {
		if s.Config != d.config && s.Busy() {
			return true
		}
	}
	return slices.Contains(d.batch, node)
}

// heldByUpdate reports whether an update is between its first and its last command on a host.
func heldByUpdate(r Reader, node string) bool {
	u := ActiveUpdate(r, node)
	return u != nil && !slices.Contains([]string{api.UpdatePending, api.UpdateRefill, api.UpdateSync}, u.Phase)
}

// QuorumObstacle refuses to disturb a voter that the quorum needs. A cluster of one node has no quorum to protect.
func (d Disturbance) QuorumObstacle(r Reader) *api.Error {
	if n := Nodes.Get(r, d.Node); n == nil || !n.Voter || Nodes.Len(r) == 1 {
		return nil
	}
	var voters, changing, remaining int
	for n := range Nodes.All(r) {
		if !n.Voter {
			continue
		}
		voters++
		switch {
		case n.Name == d.Node:
		case d.configuring(r, n.Name), d.config != "" && disruptedByUpdate(r, n.Name):
			changing++
		case NodeReachable(n, d.Silent):
			remaining++
		}
	}
	switch allUp := remaining == voters-1; {
	case remaining > voters/2, allUp && !d.Reboots:
		return nil
	case d.config != "" && changing == 0: // a host reverts a configuration that cuts it off, so an offline voter blocks no rollout
		return nil
	case allUp:
		return api.Errorf(api.CodeConflict, "the cluster has fewer than 3 voters, and would lose quorum during the reboot").
			On(api.KindNode, d.Node).Do("add a witness, or use --reboot never and reboot the host yourself").
			Unless("reboot", "add a witness, or update without a reboot and reboot the host yourself")
	}
	return api.Errorf(api.CodeConflict, "only %d of %d voters would remain available; the cluster would lose quorum", remaining, voters).
		On(api.KindNode, d.Node).Do("bring the other voters back, and let host configuration rollouts finish")
}
