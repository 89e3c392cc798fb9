package daemon

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const resolveTimeout = 2 * time.Second

// host is what the choice of a fallback address depends on.
type host struct {
	listen   netip.AddrPort
	own      []netip.Prefix // the addresses of its devices
	primary  []netip.Addr
	recorded string // its fallback address so far
}

// search returns the fallback address that the node's row should have, and keeps any problem for Report.
func (d *Daemon) search(ctx context.Context, view *fsm.View, row *api.Node) (string, error) {
	network := fsm.Settings(view).FallbackNetwork
	if network == "" {
		d.found.Store(nil)
		return "", nil
	}
	subnet, err := netip.ParsePrefix(network)
	if err != nil {
		return "", fmt.Errorf("parse the fallback network: %w", err)
	}
	h, err := d.inspect(ctx)
	if err != nil {
		return "", err
	}
	h.recorded = fsm.FallbackAddress(view, row)
	report := &service.LinkReport{Network: network}
	address := h.choose(subnet, report)
	d.found.Store(report)
	return address, nil
}

func (d *Daemon) inspect(ctx context.Context) (h host, err error) {
	h.listen, err = netip.ParseAddrPort(d.node.Cluster.Tunnel().Addr().String())
	if err != nil {
		return h, fmt.Errorf("find this node's port: %w", err)
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return h, fmt.Errorf("list this node's addresses: %w", err)
	}
	for _, address := range own {
		prefix, _ := netip.ParsePrefix(address.String()) // an invalid one is in no subnet
		h.own = append(h.own, prefix)
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	name, _, _ := net.SplitHostPort(d.node.Cluster.Self().Address)
	h.primary, _ = net.DefaultResolver.LookupNetIP(ctx, "ip", name) // DNS may be down with the primary link
	return h, nil
}

// choose returns the host's fallback address, and adds any problem to the report.
func (h host) choose(subnet netip.Prefix, report *service.LinkReport) string {
	found := h.addressesIn(subnet)
	switch {
	case slices.ContainsFunc(h.primary, func(ip netip.Addr) bool { return subnet.Contains(ip.Unmap()) }):
		report.Problem = fmt.Sprintf("has its cluster address in the fallback network %s", subnet)
		report.Remedy = "Set fallback_network to the subnet of a second link, " +
			"or change advertise in the node's agent.hcl."
		return ""
	case len(found) == 0:
		report.Problem = fmt.Sprintf("has no address in the fallback network %s", subnet)
		report.Remedy = fmt.Sprintf("Connect the host to the fallback link, and give it an address in %s. "+
			"If that link has another subnet now, change fallback_network.", subnet)
		return h.recorded // some network managers remove the address while the cable is out
	case !h.listen.Addr().IsUnspecified():
		report.Problem = fmt.Sprintf("listens only on %s, so it cannot use the fallback network %s", h.listen, subnet)
		report.Remedy = fmt.Sprintf(`Set listen = "0.0.0.0:%d" and advertise = "%s" in the node's agent.hcl, `+
			"and restart debvisor there.", h.listen.Port(), h.listen)
		return ""
	case slices.Contains(found, h.recorded):
		return h.recorded
	}
	return found[0]
}

// addressesIn lists addresses without a subnet of their own last, because they may float between hosts.
func (h host) addressesIn(subnet netip.Prefix) []string {
	var fixed, single []string
	for _, own := range h.own {
		if !subnet.Contains(own.Addr()) {
			continue
		}
		address := netip.AddrPortFrom(own.Addr(), h.listen.Port()).String()
		if own.IsSingleIP() {
			single = append(single, address)
		} else {
			fixed = append(fixed, address)
		}
	}
	return append(fixed, single...)
}
