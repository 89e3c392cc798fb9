package libvirt

import (
	"context"
	"sync"
	"syscall"

	"github.com/digitalocean/go-libvirt"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// The kernel's table of ARP is read here, once for all guests: libvirt 9.0 does not understand how
// newer kernels end it ("wrong nlmsg len"), and would read it for each.

// neighbour is an interface as its host sees it.
type neighbour struct{ bridge, mac string }

// addressing is what the guests of one listing share in the search for their addresses.
type addressing struct {
	inTime     context.Context //nolint:containedctx // it bounds all their questions together
	neighbours func() map[neighbour][]libvirt.DomainIPAddr
}

func (h *Hypervisor) newAddressing(inTime context.Context, c *conn) addressing {
	return addressing{inTime, sync.OnceValue(func() map[neighbour][]libvirt.DomainIPAddr {
		all, err := readNeighbours(c)
		if err != nil {
			h.config.Logger.Debug("cannot read ARP table", "error", err)
		}
		return all
	})}
}

// byARP is the addresses at which the host has met a guest.
func (a addressing) byARP(f *found) []string {
	var interfaces []libvirt.DomainInterface
	for _, n := range f.xml.essentials().NICs {
		interfaces = append(interfaces, libvirt.DomainInterface{Addrs: a.neighbours()[neighbour{n.Bridge, n.MAC}]})
	}
	return usable(interfaces)
}

func readNeighbours(c *conn) (map[neighbour][]libvirt.DomainIPAddr, error) {
	ns := netns.None()
	path, err := c.netns()
	if err == nil && path != "" {
		ns, err = netns.GetFromPath(path)
		defer func() { _ = ns.Close() }()
	}
	if err != nil {
		return nil, err
	}
	kernel, err := netlink.NewHandleAt(ns, syscall.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	entries, err := kernel.NeighList(0, netlink.FAMILY_V4) // of a table that changed meanwhile, what was read
	all, names := map[neighbour][]libvirt.DomainIPAddr{}, map[int]string{}
	for _, e := range entries {
		if names[e.LinkIndex] == "" {
			if link, gone := kernel.LinkByIndex(e.LinkIndex); gone == nil {
				names[e.LinkIndex] = link.Attrs().Name
			}
		}
		at := neighbour{names[e.LinkIndex], e.HardwareAddr.String()}
		all[at] = append(all[at], libvirt.DomainIPAddr{Addr: e.IP.String()})
	}
	return all, err
}
