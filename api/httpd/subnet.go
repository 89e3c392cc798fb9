package httpd

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// tenantSubnets are where tenants choose subnets: the private addresses of RFC 1918, RFC
// 6598 and RFC 4193.
func tenantSubnets() []string {
	return []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"}
}

// mayTake refuses a subnet that the hosts could miss to whoever does not look after them:
// each node has an address in it, and sends to guests what it has sent elsewhere before. A
// node refuses by itself only what it does not reach by its default route. A subnet that
// the network had stays.
func (x *exchange) mayTake(n *api.Network) error {
	view := x.s.cfg.Cluster.State().Read()
	before := fsm.Networks.Get(view, api.Key(n.Tenant, n.Name))
	for i, text := range n.Subnets {
		subnet, err := netip.ParsePrefix(text)
		if err != nil || before != nil && before.Local() && slices.Contains(before.Subnets, text) {
			continue // Apply refuses what is no subnet
		}
		does := ""
		switch {
		case !slices.ContainsFunc(tenantSubnets(), func(private string) bool { return partOf(subnet, netip.MustParsePrefix(private)) }):
			does = fmt.Sprintf("would route the nodes' traffic for %s to VMs", subnet)
		case slices.ContainsFunc(addressesOfHosts(view), subnet.Contains):
			does = fmt.Sprintf("would route traffic for a node, BMC or storage server in %s to VMs", subnet)
		default:
			continue
		}
		allowed := fmt.Sprintf("subnets of %s that contain no host addresses", strings.Join(tenantSubnets(), ", "))
		if err := x.looksAfterHosts(fmt.Sprintf("subnets[%d]", i), does, allowed); err != nil {
			return err
		}
	}
	return nil
}

// mayOpenHostPorts lets anyone who may change a network keep or close its open ports.
func (x *exchange) mayOpenHostPorts(n *api.Network) error {
	before := fsm.Networks.Get(x.s.cfg.Cluster.State().Read(), api.Key(n.Tenant, n.Name))
	for i, port := range n.HostPorts {
		if before == nil || !slices.Contains(before.HostPorts, port) {
			return x.looksAfterHosts(fmt.Sprintf("host_ports[%d]", i), "opens a port of the nodes to VMs", "the ports that are already open")
		}
	}
	return nil
}

func partOf(subnet, larger netip.Prefix) bool {
	return larger.Bits() <= subnet.Bits() && larger.Contains(subnet.Addr())
}

// addressesOfHosts are those that nodes have to reach, as far as the cluster knows them.
func addressesOfHosts(view *fsm.View) []netip.Addr {
	var out []netip.Addr
	add := func(text string) {
		if at, err := netip.ParseAddrPort(text); err == nil { // a name is not looked up
			out = append(out, at.Addr().Unmap())
		}
	}
	for n := range fsm.Nodes.All(view) {
		add(n.Address)
	}
	for b := range fsm.Boards.All(view) {
		out = append(out, b.At().Addr().Unmap())
	}
	for p := range fsm.Pools.All(view) {
		if p.RBD == nil {
			continue
		}
		for _, monitor := range p.RBD.Monitors {
			add(api.MonitorAddress(monitor))
		}
	}
	return out
}
