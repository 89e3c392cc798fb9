package node

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// metricsObjectsMax is how many tenants, and how many networks, have series of their own.
const metricsObjectsMax = 250

// gauges sends the gauges of one scrape.
type gauges struct {
	out   chan<- prometheus.Metric
	descs map[string]*prometheus.Desc
}

// set sends one gauge. Labels are pairs of name and value, with the same names in every call for a metric.
func (g gauges) set(name, help string, value float64, labels ...string) {
	var names, values []string
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	if g.descs[name] == nil {
		g.descs[name] = prometheus.NewDesc("debvisor_"+name, help, names, nil)
	}
	g.out <- prometheus.MustNewConstMetric(g.descs[name], prometheus.GaugeValue, value, values...)
}

// each sends one gauge for each value of a label.
func (g gauges) each(name, help, label string, counts map[string]int) {
	for value, count := range counts {
		g.set(name, help, float64(count), label, value)
	}
}

// limit reports how many objects of a kind exceed a limit, and returns how many do not.
func (g gauges) limit(kind string, objects, most int) int {
	g.set("metrics_omitted", "Objects omitted from the metrics because there are too many of their kind.", float64(max(0, objects-most)),
		"kind", kind)
	return min(objects, most)
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (g gauges) cluster(view *fsm.View, status *api.ClusterStatus) {
	settings := fsm.Settings(view)
	g.set("cluster_version", "Active cluster version.", float64(view.ClusterVersion()))
	g.set("pool_warn_ratio", "Pool usage ratio that triggers the filling-up warning.", float64(settings.PoolWarnPercent)/100)
	g.set("pool_full_ratio", "Pool usage ratio that triggers the nearly-full warning.", float64(settings.PoolFullPercent)/100)
	g.set("ha_enabled", "1 unless failover is disarmed.", oneIf(fsm.FailoverOff(view) == ""))
	if p := status.Protection; p != nil {
		g.each("ha_vms", "Powered-on VMs, by HA protection status.", "protection", map[string]int{
			"protected": p.Protected, "local_disks": p.LocalDisks, "restricted": p.Restricted,
			"no_fencing": p.VMs - p.Protected - p.LocalDisks - p.Restricted})
	}
	if len(status.Survival) > 0 && status.Survival[0].Known {
		one := status.Survival[0]
		g.set("ha_tolerates_node_loss", "1 if quorum and capacity suffice after the loss of any one node.", oneIf(one.Quorum && one.NoRoom == 0))
	}
	for n := range fsm.Nodes.All(view) {
		g.set("node_maintenance", "1 while a node is in maintenance.", oneIf(n.Maintenance != ""), "node", n.Name)
	}
	firing := map[string]int{api.SeverityInfo: 0, api.SeverityWarning: 0, api.SeverityCritical: 0}
	for a := range fsm.Alerts.Ordered(view, "firing") {
		firing[a.Severity]++
	}
	g.each("alerts_firing", "Firing alerts, by severity.", "severity", firing)
	for r := range fsm.Receivers.All(view) {
		g.set("alert_receiver_failing", "1 if the last message to a receiver failed.", oneIf(fsm.ReceiverFailures.Get(view, r.Name) != nil),
			"receiver", r.Name)
	}
	tenants := slices.Collect(fsm.Tenants.All(view))
	for _, t := range tenants[:g.limit(api.KindTenant, len(tenants), metricsObjectsMax)] {
		usage := fsm.TotalUsage(view, t.Name)
		for _, a := range usage.Amounts(t.Quota) {
			g.set("tenant_usage", "Usage of a tenant and its subtenants.", float64(a.Used), "tenant", t.Name, "resource", a.Name)
			if a.Bound != nil {
				g.set("tenant_quota", "Quota of a tenant.", float64(*a.Bound), "tenant", t.Name, "resource", a.Name)
			}
		}
	}
}

// vmStates reports the VMs of the whole cluster, since a lost node cannot report its own. Those that are down come first, so that the
// limit hides no alert.
func (g gauges) vmStates(view *fsm.View, unreachable map[string]bool) {
	type vmState struct {
		vm          *api.VM
		node, state string
		down        float64
	}
	var all []vmState
	for vm := range fsm.VMs.All(view) {
		s := vmState{vm: vm, state: api.InstancePending}
		userPaused := false
		if i := fsm.Instances.Get(view, vm.ID); i != nil {
			s.node, s.state, userPaused = i.Owner, i.State, i.Pause != nil && !unreachable[i.Owner]
		}
		if unreachable[s.node] {
			s.state = api.StateUnknown
		}
		s.down = oneIf(vm.On() && s.state != api.InstanceRunning && !userPaused)
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b vmState) int { return cmp.Compare(b.down, a.down) })
	for _, s := range all[:g.limit(api.KindVM, len(all), metricsVMsMax)] {
		g.set("vm_state", "Always 1; the labels give the state and node of a VM.", 1, "tenant", s.vm.Tenant, "vm", s.vm.Name, "node", s.node,
			"state", s.state)
		g.set("vm_down", "1 if a VM should be running but is not known to be running.", s.down, "tenant", s.vm.Tenant, "vm", s.vm.Name)
	}
}

func (g gauges) networks(view *fsm.View) {
	assigned, names, problems := map[string]int{}, map[string]int{}, map[string]int{}
	firewalls := map[string]int{"on": 0, "off": 0}
	for vm := range fsm.VMs.All(view) {
		for _, nic := range vm.NICs {
			key := api.Key(vm.Tenant, nic.Network)
			assigned[key] += int(oneIf(slices.ContainsFunc(nic.Addresses, func(a string) bool { return !strings.Contains(a, ":") })))
			names[key] += min(1, len(nic.Addresses))
			firewalls[onOff(len(nic.Firewalls) > 0)]++
		}
	}
	g.each("nics", "NICs of VMs, by whether they have a firewall.", "firewall", firewalls)
	for n := range fsm.Nodes.All(view) {
		for _, p := range n.Network.Problems {
			problems[p.Network]++
		}
	}
	all := slices.Collect(fsm.Networks.All(view))
	for _, n := range all[:g.limit(api.KindNetwork, len(all), metricsObjectsMax)] {
		key, labels := api.Key(n.Tenant, n.Name), []string{"tenant", n.Tenant, "network", n.Name}
		g.set("network_failing_nodes", "Nodes that cannot provide a network or its DHCP server.", float64(problems[key]), labels...)
		if size := ipv4Addresses(n); size > 0 {
			g.set("network_ipv4_addresses", "IPv4 addresses that a network can assign.", size, labels...)
			g.set("network_ipv4_assigned", "IPv4 addresses of a network that are assigned to VMs.", float64(assigned[key]), labels...)
		}
		if n.Driver == api.NetworkNAT {
			g.set("network_dns_names", "NICs whose names the DNS servers of a NAT network resolve.", float64(names[key]), labels...)
		}
	}
}

func ipv4Addresses(n *api.Network) (count float64) {
	for _, subnet := range n.Prefixes() {
		if !subnet.Addr().Is4() {
			continue
		}
		for _, span := range n.Spans(subnet) {
			count += float64(binary.BigEndian.Uint32(span.Last.AsSlice())-binary.BigEndian.Uint32(span.First.AsSlice())) + 1
		}
	}
	return count
}

func onOff(b bool) string {
	if b {
		return "on"
	}
	return "off"
}

func (g gauges) access(view *fsm.View, now time.Time) {
	const soon = 14 * 24 * time.Hour
	users, keys := map[string]int{"on": 0, "off": 0, "sso": 0}, map[string]int{"never": 0, "later": 0, "soon": 0, "expired": 0}
	for u := range fsm.Users.All(view) {
		switch f := fsm.Factors.Get(view, u.Name); {
		case u.Service || u.Disabled:
		case u.Provider != "":
			users["sso"]++
		default:
			users[onOff(f != nil && f.Confirmed)]++
		}
	}
	for k := range fsm.APIKeys.All(view) {
		switch left := k.Expires.Sub(now); {
		case k.Expires.IsZero():
			keys["never"]++
		case left <= 0:
			keys["expired"]++
		case left < soon:
			keys["soon"]++
		default:
			keys["later"]++
		}
	}
	sessions := 0.0
	for s := range fsm.Sessions.All(view) {
		sessions += oneIf(s.Expires.After(now))
	}
	g.each("users", "Users who can sign in, by MFA: on, off, or sso if their provider decides.", "mfa", users)
	g.each("api_keys", "API keys, by when they expire; soon is within 14 days.", "expires", keys)
	g.set("sessions", "Sessions that have not expired.", sessions)
}
