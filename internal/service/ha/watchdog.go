package ha

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

const notSetUpHA = "ha_not_set_up"

// judgeSetUp offers HA where a host has a watchdog that it does not use.
func judgeSetUp(r *service.Report) {
	var unused []string
	for node := range fsm.Nodes.All(r.View) {
		if host := r.Hosts[node.Name].Fencing; host != nil && host.Unused {
			unused = append(unused, node.Name)
		}
	}
	if len(unused) == 0 || fsm.Nodes.Len(r.View) < 2 {
		return
	}
	c := r.Check(r.Cluster(), notSetUpHA)
	c.Missing("these nodes do not use their watchdog, so their VMs cannot fail over with ha = lease: %s", service.FirstOf(unused))
	adviseSetUp(r, c, unused...)
}

// adviseSetUp gives the command for the hosts that the cluster cannot set up, and the repair for the others.
func adviseSetUp(r *service.Report, c *service.Condition, nodes ...string) {
	var manual []string
	var command string
	for _, name := range nodes {
		if host := r.Hosts[name].Fencing; host.Obstacle != "" || r.View.ClusterVersion() < fsm.Version6 {
			manual = append(manual, name)
			command = host.Command
		}
	}
	if len(manual) > 0 {
		c.Manually("%s", manualSetUp(r.View, manual, command))
	}
	if len(manual) < len(nodes) {
		c.Repair(cmdline.SetUpHA())
	}
}

func manualSetUp(view *fsm.View, nodes []string, command string) string {
	switch {
	case len(nodes) > 1:
		return "Run as root on " + service.FirstOf(nodes) + ", one at a time: " + command
	case fsm.RunsLeasedVMs(view, nodes[0]):
		return "Drain node " + nodes[0] + ", and uncordon it afterward. In between, run there as root: " + command
	}
	return "Run as root on " + nodes[0] + ": " + command
}

func judgeWatchdogs(r *service.Report) {
	for node := range fsm.Nodes.All(r.View) {
		if host := r.Hosts[node.Name].Fencing; host != nil && host.Watchdog != "" {
			c := r.Check(&node.Meta, api.EventWatchdogMismatch).At(r.Hosts[node.Name].At)
			adviseSetUp(r, c, node.Name)
			judgeWatchdog(r, c, node, host)
		}
	}
}

func judgeWatchdog(r *service.Report, c *service.Condition, node *api.Node, host *service.FencingReport) {
	const slow = "the watchdog of node %s (%s) resets the host after %s, later than configured"
	registered := fsm.TimesOf(node)
	switch {
	case host.Problem != "" && fsm.RunsLeasedVMs(r.View, node.Name):
		c.Fail("node %s has no working watchdog, so its running VMs with ha = lease could run twice if its supervisor hangs: %s",
			node.Name, host.Problem)
	case host.Problem != "":
		c.Fail("node %s has no working watchdog: %s", node.Name, host.Problem)
	case host.Reset == 0:
		c.Unknown("the supervisor of node %s has not reported on its watchdog", node.Name)
	case host.Reset > registered.WatchdogMax():
		c.Fail(slow+", so a VM could run twice if its supervisor hangs", node.Name, host.Watchdog, host.Reset)
		if r.View.ClusterVersion() < fsm.Version6 {
			c.Instead(service.Advice{Command: cmdline.New("upgrade activate"),
				Manual: "Install this release on all hosts. From cluster version 6, the node's expiry grows to a safe one."})
		}
	case host.Reset > host.ResetAllowed:
		c.Fail(slow+"; to stay safe, its VMs fail over only after %s", node.Name, host.Watchdog, host.Reset, registered.Expiry)
	case host.Pretimeout > 0:
		c.Fail("the watchdog of node %s (%s) has a pretimeout, which can halt the host %s before the reset", node.Name, host.Watchdog,
			host.Pretimeout)
	case host.UnknownDriver:
		c.OK("the watchdog of node %s reports %s, but its driver %s is unknown; test it with: %s", node.Name, host.Reset, host.Watchdog,
			cmdline.New("selftest --fence %s", node.Name))
	default:
		c.OK("the watchdog of node %s (%s) resets the host after %s", node.Name, host.Watchdog, host.Reset)
	}
}
