package bridge

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// setGatewayMAC gives a bridge the network's MAC. The kernel announces the change to guests that are already running.
func (n *Network) setGatewayMAC(spec plugins.NetworkSpec, link netlink.Link) error {
	if spec.MAC == "" {
		return nil
	}
	mac, err := net.ParseMAC(spec.MAC)
	if err != nil || len(mac) != 6 {
		return api.Invalid("mac", "invalid value %q", spec.MAC).Allow("an Ethernet address")
	}
	if !slices.Equal(link.Attrs().HardwareAddr, mac) {
		for _, setting := range []string{"ipv4/conf/" + spec.Bridge + "/arp_notify", "ipv6/conf/" + spec.Bridge + "/ndisc_notify"} {
			if err := n.within(func() error { return writeSetting(setting, "1") }); err != nil {
				n.logger.Debug("the gateway's MAC will not be announced", "bridge", spec.Bridge, "error", err)
			}
		}
		if err := n.handle.LinkSetHardwareAddr(link, mac); err != nil {
			return denied("set the MAC of", spec.Bridge, err)
		}
	}
	if !slices.ContainsFunc(spec.Gateways, func(g netip.Prefix) bool { return g.Addr().Is6() }) {
		return nil
	}
	return n.setRouterAddress(link, mac)
}

// setRouterAddress derives the link-local address, by which IPv6 guests know their router, from the MAC (RFC 4291, appendix A).
// An earlier address is only deprecated, because running guests still route through it.
func (n *Network) setRouterAddress(link netlink.Link, mac net.HardwareAddr) error {
	name := link.Attrs().Name
	have, err := dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(link, netlink.FAMILY_V6) })
	if err != nil {
		return fmt.Errorf("list the addresses of %s: %w", name, err)
	}
	ip := net.IP{0xfe, 0x80, 0, 0, 0, 0, 0, 0, mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]}
	err = n.handle.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: net.CIDRMask(64, 128)}, Flags: syscall.IFA_F_NODAD})
	if err != nil && !errors.Is(err, syscall.EEXIST) {
		return denied("add an address to", name, err)
	}
	for _, a := range have {
		if !a.IP.IsLinkLocalUnicast() || a.IP.Equal(ip) || a.Flags&syscall.IFA_F_DEPRECATED != 0 {
			continue
		}
		// A finite lifetime would also expire the route to fe80::/64, which the new address shares.
		if err := n.handle.AddrReplace(link, &netlink.Addr{IPNet: a.IPNet, ValidLft: a.ValidLft}); err != nil {
			return denied("deprecate an address of", name, err)
		}
	}
	return nil
}
