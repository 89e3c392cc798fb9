package link

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/link/lib/linkwatch"
)

// peersByState is the result of one node's probes on one link.
type peersByState map[linkwatch.State][]string

func judgeLinks(r *service.Report) {
	network := fsm.Settings(r.View).FallbackNetwork
	if network == "" {
		return
	}
	for _, link := range []linkwatch.Link{linkwatch.Primary, linkwatch.Fallback} {
		probes := probesOf(r, link)
		for n := range fsm.Nodes.All(r.View) {
			c := r.Check(&n.Meta, api.EventClusterLinkDown).With("link", link.String())
			report := r.Hosts[n.Name].Links
			switch {
			case r.Down(n.Name):
				c.Unreported(n.Name)
			case report == nil || report.Network != network:
				c.Unknown("node %s has not reported its %s link yet", n.Name, link).Because(api.KindNode, n.Name)
			case report.Problem != "" && link == linkwatch.Fallback:
				c.Fail("node %s %s", n.Name, report.Problem).Manually("%s", report.Remedy)
			case len(report.Peers) == 0 && link == linkwatch.Primary:
				c.OK("node %s is reachable on its primary link", n.Name)
			default:
				judgeProbes(c.At(r.Hosts[n.Name].At), link, probes)
			}
		}
	}
}

// probesOf omits the peers that are down, which node_down reports.
func probesOf(r *service.Report, link linkwatch.Link) map[string]peersByState {
	probes := map[string]peersByState{}
	for name, host := range r.Hosts {
		if host.Links == nil {
			continue
		}
		found := peersByState{}
		for _, peer := range slices.Sorted(maps.Keys(host.Links.Peers)) {
			if !r.Down(peer) {
				state := host.Links.Peers[peer][link]
				found[state] = append(found[state], peer)
			}
		}
		probes[name] = found
	}
	return probes
}

// judgeProbes blames a pulled cable only on its own node: a node with a working path ignores peers that have none.
func judgeProbes(c *service.Condition, link linkwatch.Link, probes map[string]peersByState) {
	own := probes[c.Name]
	working := own[linkwatch.Up]
	atFault := func(peer string) bool {
		theirs := probes[peer]
		reportsIt := len(theirs[linkwatch.Down])+len(theirs[linkwatch.Unstable]) > 0
		return len(working) > 0 && len(theirs[linkwatch.Up]) == 0 && reportsIt
	}
	down := slices.DeleteFunc(slices.Clone(own[linkwatch.Down]), atFault)
	unstable := slices.DeleteFunc(slices.Clone(own[linkwatch.Unstable]), atFault)
	switch {
	case len(down) > 0:
		c.Fail("node %s cannot reach %s on the %s link, and depends on the other one",
			c.Name, service.FirstOf(down), link)
		c.Manually("Check the cable, the switch and the firewall of the %s link of node %s.", link, c.Name)
	case len(unstable) > 0:
		c.Fail("the %s link from node %s to %s was interrupted repeatedly in the last %s",
			link, c.Name, service.FirstOf(unstable), api.TimeSpan(linkwatch.FlapWindow))
		c.Manually("Check the %s link of node %s for a loose cable, packet loss or overload.", link, c.Name)
	case len(working) > 0:
		c.OK("node %s reaches %s on the %s link", c.Name, service.FirstOf(working), link)
	default:
		c.Unknown("no other node has answered node %s on the %s link yet", c.Name, link)
	}
}
