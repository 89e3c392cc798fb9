package node

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// metricsObjectsMax is how many tenants, and how many networks, have series of their own.
const metricsObjectsMax = 250

// gauges sends the metrics of the cluster and of this host.
type gauges struct{ daemon.Gauges }

func (g gauges) cluster(view *fsm.View, status *api.ClusterStatus) {
	settings := fsm.Settings(view)
	g.Set("cluster_version", "Active cluster version.", float64(view.ClusterVersion()))
	g.Set("pool_warn_ratio", "Pool usage ratio that triggers the filling-up warning.", float64(settings.PoolWarnPercent)/100)
	g.Set("pool_full_ratio", "Pool usage ratio that triggers the nearly-full warning.", float64(settings.PoolFullPercent)/100)
	g.Set("ha_enabled", "1 unless failover is disarmed.", daemon.OneIf(fsm.FailoverOff(view) == ""))
	if p := status.Protection; p != nil {
		g.Each("ha_vms", "Powered-on VMs, by HA protection status.", "protection", map[string]int{
			"protected": p.Protected, "local_disks": p.LocalDisks, "restricted": p.Restricted,
			"no_fencing": p.VMs - p.Protected - p.LocalDisks - p.Restricted})
	}
	if len(status.Survival) > 0 && status.Survival[0].Known {
		one := status.Survival[0]
		g.Set("ha_tolerates_node_loss", "1 if quorum and capacity suffice after the loss of any one node.",
			daemon.OneIf(one.Quorum && one.NoRoom == 0))
	}
	for n := range fsm.Nodes.All(view) {
		g.Set("node_maintenance", "1 while a node is in maintenance.", daemon.OneIf(n.Maintenance != ""), "node", n.Name)
	}
	tenants := slices.Collect(fsm.Tenants.All(view))
	for _, t := range tenants[:g.Limit(api.KindTenant, len(tenants), metricsObjectsMax)] {
		_, usage := fsm.ReportedUsage(view, t.Name)
		for _, a := range usage.Amounts(t.Quota) {
			g.Set("tenant_usage", "Usage of a tenant and its subtenants.", float64(a.Used), "tenant", t.Name, "resource", a.Name)
			if a.Bound != nil {
				g.Set("tenant_quota", "Quota of a tenant.", float64(*a.Bound), "tenant", t.Name, "resource", a.Name)
			}
		}
	}
}

func (g gauges) networks(view *fsm.View) {
	assigned, names, problems := map[string]int{}, map[string]int{}, map[string]int{}
	firewalls := map[string]int{"on": 0, "off": 0}
	for vm := range fsm.VMs.All(view) {
		for _, nic := range vm.NICs {
			key := api.Key(vm.Tenant, nic.Network)
			assigned[key] += int(daemon.OneIf(slices.ContainsFunc(nic.Addresses, func(a string) bool { return !strings.Contains(a, ":") })))
			names[key] += min(1, len(nic.Addresses))
			firewalls[onOff(len(nic.Firewalls) > 0)]++
		}
	}
	g.Each("nics", "NICs of VMs, by whether they have a firewall.", "firewall", firewalls)
	for n := range fsm.Nodes.All(view) {
		for _, p := range n.Network.Problems {
			problems[p.Network]++
		}
	}
	all := slices.Collect(fsm.Networks.All(view))
	for _, n := range all[:g.Limit(api.KindNetwork, len(all), metricsObjectsMax)] {
		key, labels := api.Key(n.Tenant, n.Name), []string{"tenant", n.Tenant, "network", n.Name}
		g.Set("network_failing_nodes", "Nodes that cannot provide a network or its DHCP server.", float64(problems[key]), labels...)
		if size := ipv4Addresses(n); size > 0 {
			g.Set("network_ipv4_addresses", "IPv4 addresses that a network can assign.", size, labels...)
			g.Set("network_ipv4_assigned", "IPv4 addresses of a network that are assigned to VMs.", float64(assigned[key]), labels...)
		}
		if n.Driver == api.NetworkNAT {
			g.Set("network_dns_names", "NICs whose names the DNS servers of a NAT network resolve.", float64(names[key]), labels...)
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
		case u.Provider != "" && u.LDAPProvider() == "":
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
		sessions += daemon.OneIf(s.Expires.After(now))
	}
	g.Each("users", "Users who can sign in, by MFA: on, off, or sso if their provider decides.", "mfa", users)
	g.Each("api_keys", "API keys, by when they expire; soon is within 14 days.", "expires", keys)
	g.Set("sessions", "Sessions that have not expired.", sessions)
}
