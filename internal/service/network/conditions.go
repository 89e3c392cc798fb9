package network

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/network/lib/overlay"
)

// judgeNetworks omits the nodes that are down: node_down reports them, and the other paths still have a verdict.
func judgeNetworks(r *service.Report) {
	reports := map[string]*service.OverlayReport{}
	for name, host := range r.Hosts {
		reports[name] = host.Overlay
	}
	s := newSurvey(r.View, reports)
	s.nodes = slices.DeleteFunc(s.nodes, func(node *api.Node) bool { return r.Down(node.Name) })
	for n := range fsm.Networks.All(r.View) {
		if n.Bridge != "" && !n.Local() {
			judgeBridge(r, n, s.nodes)
		}
		if !n.SpansCluster() {
			continue
		}
		c := r.Check(&n.Meta, api.EventOverlayBroken).See("network check %s", n.Name)
		switch result := s.check(n); result.State {
		case api.ConditionOK:
			c.OK("%s", result.Summary)
		case api.ConditionFailing:
			c.Fail("%s", result.Summary)
			c.Manually("Repair the path between the nodes: it needs VXLAN, an open UDP port %d, and room "+
				"for the network's MTU.", api.OverlayPort)
		default:
			c.Unknown("%s", result.Summary)
		}
	}
}

// survey judges networks by one round of probes. It covers all nodes that can run VMs, because a VM may move to any of them.
type survey struct {
	view       *fsm.View
	nodes      []*api.Node
	reports    map[string]*service.OverlayReport
	defaultMTU int
	paths      map[int][]api.NetworkPath // by MTU, which most networks share
}

func newSurvey(view *fsm.View, reports map[string]*service.OverlayReport) *survey {
	nodes := slices.DeleteFunc(slices.Collect(fsm.Nodes.All(view)), func(node *api.Node) bool { return node.Witness })
	return &survey{view, nodes, reports, overlay.DefaultMTU(fsm.Nodes.All(view)), map[int][]api.NetworkPath{}}
}

func (s *survey) check(n *api.Network) api.NetworkCheck {
	key := api.Key(n.Tenant, n.Name)
	out := api.NetworkCheck{Network: key, VNI: fsm.Overlays.Get(s.view, key).VNI, MTU: cmp.Or(n.MTU, s.defaultMTU)}
	out.Paths = s.pathsFor(out.MTU)
	out.State, out.Summary = s.verdict(&out)
	out.Summary = "network " + n.Name + ": " + out.Summary
	return out
}

func (s *survey) verdict(c *api.NetworkCheck) (state, reason string) {
	for _, node := range s.nodes {
		for _, p := range node.Network.Problems {
			if p.Network == c.Network {
				return api.ConditionFailing, node.Name + ": " + p.Reason
			}
		}
		if report := s.reports[node.Name]; report != nil && report.BlockingTable != "" {
			return api.ConditionFailing, fmt.Sprintf("%s: nftables table %s drops packets between VMs, because br_netfilter is on; "+
				"for the rules to add, run on that node: debvisor doctor", node.Name, report.BlockingTable)
		}
	}
	for _, state := range []string{api.ConditionFailing, api.ConditionUnknown} {
		if at := slices.IndexFunc(c.Paths, func(p api.NetworkPath) bool { return p.State == state }); at >= 0 {
			p := c.Paths[at]
			return state, fmt.Sprintf("between %s and %s, %s", p.From, p.To, p.Reason)
		}
	}
	if len(c.Paths) == 0 {
		return api.ConditionOK, "there is no second node to reach"
	}
	return api.ConditionOK, fmt.Sprintf("packets of %d bytes pass between %d nodes", c.MTU, len(s.nodes))
}

func (s *survey) pathsFor(mtu int) []api.NetworkPath {
	if known, ok := s.paths[mtu]; ok {
		return known
	}
	for i, from := range s.nodes {
		for _, to := range s.nodes[i+1:] {
			state, reason := s.path(from, to, mtu)
			s.paths[mtu] = append(s.paths[mtu], api.NetworkPath{From: from.Name, To: to.Name, State: state, Reason: reason})
		}
	}
	return s.paths[mtu]
}

// path needs the results of both nodes. Agents answer probes, so a lost probe says nothing while one of them is stopped.
// One result is enough to find a small MTU, which may also stall the connection that carries the other result.
func (s *survey) path(from, to *api.Node, mtu int) (state, reason string) {
	a, b := overlay.Address(from), overlay.Address(to)
	if a.IsValid() && b.IsValid() && a.Is4() != b.Is4() {
		return api.ConditionFailing, "one overlay address is IPv4 and the other IPv6; set overlay_address in agent.hcl"
	}
	if a == b && a.IsGlobalUnicast() {
		return api.ConditionFailing, "the overlay address is the same; set overlay_address in agent.hcl"
	}
	largest := max(s.largest(from.Name, to.Name, mtu), s.largest(to.Name, from.Name, mtu))
	if largest > 0 && largest < mtu {
		return api.ConditionFailing, fmt.Sprintf("packets of %d bytes are lost but %d bytes pass; raise the path's MTU to %d, "+
			"or lower the network's mtu", mtu, largest, mtu+overlay.Overhead(a))
	}
	if why := cmp.Or(s.missing(from.Name, to.Name, mtu), s.missing(to.Name, from.Name, mtu)); why != "" {
		return api.ConditionUnknown, why
	}
	if largest == 0 {
		return api.ConditionFailing, fmt.Sprintf("no probe returns; allow UDP port %d in both directions", api.OverlayPort)
	}
	return api.ConditionOK, ""
}

// largest is the largest probe that returned to a node from a peer; 0 if none did, or the node has no result for the MTU.
func (s *survey) largest(node, peer string, mtu int) int {
	if s.missing(node, peer, mtu) != "" {
		return 0
	}
	return s.reports[node].Largest[peer]
}

// missing says why a node has no result for a peer; empty: it has one.
func (s *survey) missing(node, peer string, mtu int) string {
	report := s.reports[node]
	if report == nil {
		return node + " has reported no probes"
	}
	if _, probed := report.Largest[peer]; probed && (slices.Contains(report.Sizes, mtu) || report.Largest[peer] >= mtu) {
		return ""
	}
	if report.Problem != "" {
		return node + " cannot send probes: " + report.Problem
	}
	return node + " has not probed " + peer + " with this MTU yet"
}
