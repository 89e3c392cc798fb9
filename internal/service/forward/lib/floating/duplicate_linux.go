package floating

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
)

const (
	replyWait   = 50 * time.Millisecond
	releaseWait = 400 * time.Millisecond // for a node to drop the address of a forward that was just deleted
	repliesMax  = 4096
)

// replyFormat locates the fields of an ARP reply or a neighbor advertisement, from the start of its network header.
type replyFormat struct {
	etherType             uint16
	typeAt, replyType     uint32
	addressAt, addressEnd int
}

var (
	arpReply      = replyFormat{etherType: unix.ETH_P_ARP, typeAt: 7, replyType: 2, addressAt: 14, addressEnd: 18}
	neighborReply = replyFormat{etherType: unix.ETH_P_IPV6, typeAt: 40, replyType: 136, addressAt: 48, addressEnd: 64}
)

// CheckUnanswered returns an error with api.CodeConflict if another machine in the host's subnet keeps answering at an address.
func CheckUnanswered(address netip.Addr) error {
	h, err := readHost()
	if err != nil {
		return err
	}
	defer h.announcer.close()
	found, err := h.duplicates([]netip.Addr{address})
	if len(found) == 0 {
		return err
	}
	time.Sleep(releaseWait)
	found, err = h.duplicates([]netip.Addr{address})
	if len(found) == 0 {
		return err
	}
	return found[address]
}

// duplicates probes addresses, and returns an error for each at which another machine answers.
func (h *host) duplicates(addresses []netip.Addr) (map[netip.Addr]error, error) {
	if len(addresses) == 0 {
		return nil, nil
	}
	sockets := map[replyFormat]int{}
	for _, format := range []replyFormat{arpReply, neighborReply} {
		fd, err := format.listen()
		if err != nil {
			return nil, fmt.Errorf("listen for duplicate addresses: %w", err)
		}
		defer func() { _ = unix.Close(fd) }() // it was only read
		sockets[format] = fd
	}
	probed := map[netip.Addr]int{} // index of the interface
	for _, address := range addresses {
		// Holding the address reports an interface that is missing or down.
		if link, err := h.uplink(address); err == nil && h.announcer.probe(link.Attrs(), address) == nil {
			probed[address] = link.Attrs().Index
		}
	}
	time.Sleep(replyWait)
	own, err := net.Interfaces() // Linux answers on each of its interfaces in the same LAN
	if err != nil {
		return nil, err
	}
	found := map[netip.Addr]error{}
	for format, fd := range sockets {
		format.read(fd, func(address netip.Addr, index int, mac net.HardwareAddr) {
			if probed[address] == index && !slices.ContainsFunc(own, func(i net.Interface) bool { return bytes.Equal(i.HardwareAddr, mac) }) {
				found[address] = api.Errorf(api.CodeConflict, "another machine, with the MAC address %s, answers at %s", mac, address)
			}
		})
	}
	return found, nil
}

// probe sends an ARP probe (RFC 5227, section 2.1.1) or the solicitation of duplicate address detection (RFC 4862, section 5.4.2).
// Neither has a source address, so they change no neighbor's cache.
func (s *announcer) probe(link *netlink.LinkAttrs, address netip.Addr) error {
	if len(link.HardwareAddr) != macBytes {
		return errors.ErrUnsupported
	}
	ip := address.AsSlice()
	if address.Is4() {
		return s.sendARP(link, make([]byte, net.IPv4len), ip)
	}
	group := net.ParseIP("ff02::1:ff00:0")
	copy(group[13:], ip[13:])
	reserved := make([]byte, 4)
	message := icmp.Message{Type: ipv6.ICMPTypeNeighborSolicitation, Body: &icmp.RawBody{Data: slices.Concat(reserved, ip)}}
	return s.sendICMPv6(link, net.IPv6unspecified, group, message)
}

// listen opens a socket that receives the replies, and little else of a busy host's traffic.
func (f replyFormat) listen() (fd int, err error) {
	fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(networkOrder(f.etherType)))
	if err != nil {
		return 0, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: f.typeAt},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: f.replyType, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: uint32(f.addressEnd)},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program); err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// read passes on the replies that have arrived.
func (f replyFormat) read(fd int, reply func(address netip.Addr, linkIndex int, mac net.HardwareAddr)) {
	const nextHeaderAt, hopLimitAt, onLink = 6, 7, 255
	packet := make([]byte, f.addressEnd)
	for range repliesMax {
		n, from, err := unix.Recvfrom(fd, packet, 0)
		if err != nil {
			return
		}
		sender, ok := from.(*unix.SockaddrLinklayer)
		if !ok || n < len(packet) || uint32(packet[f.typeAt]) != f.replyType {
			continue
		}
		if f == neighborReply && (packet[nextHeaderAt] != unix.IPPROTO_ICMPV6 || packet[hopLimitAt] != onLink) {
			continue
		}
		address, _ := netip.AddrFromSlice(packet[f.addressAt:])
		reply(address, sender.Ifindex, sender.Addr[:macBytes])
	}
}
