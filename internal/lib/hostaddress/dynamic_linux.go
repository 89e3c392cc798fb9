package hostaddress

import (
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Dynamic reports whether host is an IP address of this host that has a limited lifetime, as those from DHCP and SLAAC do.
func Dynamic(host string) bool {
	ip := net.ParseIP(host)
	all, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // it only decides about a warning
	return slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.IP.Equal(ip) && a.Flags&unix.IFA_F_PERMANENT == 0 })
}
