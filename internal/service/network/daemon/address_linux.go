package daemon

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// addressFinder chooses this node's overlay address.
type addressFinder struct {
	node       daemon.Node
	configured string
	advertised string // HOST:PORT
	resolved   atomic.Pointer[netip.Addr]
}

// find resolves a host name once, so that the tunnels do not depend on DNS.
func (f *addressFinder) find(ctx context.Context) (netip.Addr, error) {
	host := f.configured
	if host == "" {
		host, _, _ = net.SplitHostPort(f.advertised) // checked at startup
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap(), nil
	}
	if known := f.resolved.Load(); known != nil {
		return *known, nil
	}
	ip := resolve(ctx, host)
	if !ip.IsValid() { // Debian's /etc/hosts gives a host's own name the address 127.0.1.1
		ip = f.sourceAddress(ctx)
	}
	if !ip.IsValid() {
		return ip, api.Errorf(api.CodeUnavailable, "cannot find an overlay address for %s", host).Do("set overlay_address in agent.hcl")
	}
	f.resolved.Store(&ip)
	return ip, nil
}

// resolve prefers IPv4, so that all dual-stack nodes choose the same family. It returns zero if the host has no usable address.
func resolve(ctx context.Context, host string) netip.Addr {
	all, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // empty after an error
	all = slices.DeleteFunc(all, func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
	if len(all) == 0 {
		return netip.Addr{}
	}
	return slices.MinFunc(all, netip.Addr.Compare).Unmap()
}

// sourceAddress is the address from which this host reaches another node. Connecting a UDP socket sends nothing.
func (f *addressFinder) sourceAddress(ctx context.Context) netip.Addr {
	for _, network := range []string{"udp4", "udp6"} {
		for node := range fsm.Nodes.All(f.node.Cluster.State().Read()) {
			if node.Name == f.node.Name || node.Witness {
				continue
			}
			conn, err := new(net.Dialer).DialContext(ctx, network, node.Address)
			if err != nil {
				continue
			}
			local := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
			_ = conn.Close()
			return local.Unmap()
		}
	}
	return netip.Addr{}
}
