//go:build e2e

package bridge_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/plugins"
)

// Messages and options of DHCPv6 (RFC 8415, sections 7.3 and 21).
const (
	solicit6, advertise6, request6, reply6   = 1, 2, 3, 7
	clientID6, serverID6, addresses6, lease6 = 1, 2, 3, 5
)

// solicit asks for an address by DHCPv6 and takes what is offered. Its DUID is
// of the kind that systemd-networkd makes: no MAC is in it.
func (s *station) solicit(t testing.TB) (netip.Addr, error) {
	t.Helper()
	var got netip.Addr
	err := in(t, s.path, func() error {
		control := func(_, _ string, c syscall.RawConn) (err error) {
			return errors.Join(c.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), "eth0") }), err)
		}
		conn, err := listenAlone(control, "udp6", "[::]:546")
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		duid := append([]byte{0, 2, 0, 0, 0xab, 0x11}, s.port.MAC[12:]...)
		offer, err := ask6(conn, solicit6, advertise6, option6(clientID6, duid), option6(addresses6, make([]byte, 12)))
		if err != nil {
			return err
		}
		given, err := ask6(conn, request6, reply6, option6(clientID6, duid), option6(serverID6, offer[serverID6]), option6(addresses6, offer[addresses6]))
		if err != nil {
			return err
		}
		if len(given[addresses6]) < 12+4+16 || binary.BigEndian.Uint16(given[addresses6][12:]) != lease6 {
			return fmt.Errorf("no address in the answer %x", given[addresses6])
		}
		got = netip.AddrFrom16([16]byte(given[addresses6][16:32]))
		return nil
	})
	return got, err
}

func option6(code int, value []byte) []byte {
	out := binary.BigEndian.AppendUint16(nil, uint16(code))
	return append(binary.BigEndian.AppendUint16(out, uint16(len(value))), value...)
}

// ask6 sends a message until an answer of the wanted kind comes, and returns
// the answer's options. The card may not have its own address yet.
func ask6(conn net.PacketConn, kind, want byte, options ...[]byte) (map[int][]byte, error) {
	message := append([]byte{kind, 1, 2, kind}, bytes.Join(options, nil)...)
	message = append(message, option6(8, []byte{0, 0})...) // elapsed time
	p := make([]byte, 1500)
	var err error
	for begun := time.Now(); time.Since(begun) < passTime; {
		if _, err = conn.WriteTo(message, &net.UDPAddr{IP: net.ParseIP("ff02::1:2"), Port: 547, Zone: "eth0"}); err != nil && !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return nil, err
		}
		if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			return nil, err
		}
		n, _, err := conn.ReadFrom(p)
		if err != nil || n < 4 || p[0] != want || !bytes.Equal(p[1:4], message[1:4]) {
			continue
		}
		out := map[int][]byte{}
		for rest := p[4:n]; len(rest) >= 4; {
			length := int(binary.BigEndian.Uint16(rest[2:]))
			if len(rest) < 4+length {
				break
			}
			out[int(binary.BigEndian.Uint16(rest))] = bytes.Clone(rest[4 : 4+length])
			rest = rest[4+length:]
		}
		return out, nil
	}
	return nil, errors.Join(errors.New("no answer"), err)
}

// router is the default route of IPv6 that the station learned from
// advertisements; false where it has none.
func (s *station) router(t testing.TB) bool {
	t.Helper()
	h := handleIn(t, s.path)
	for _, r := range listed(t, func() ([]netlink.Route, error) { return h.RouteList(nil, netlink.FAMILY_V6) }) {
		if r.Protocol == unix.RTPROT_RA && r.Gw != nil {
			return true
		}
	}
	return false
}

func (s *station) awaitRouter(t testing.TB) {
	t.Helper()
	deadline, again := time.After(passTime), time.Tick(50*time.Millisecond)
	for !s.router(t) {
		select {
		case <-deadline:
			t.Fatal("the guest hears of no router")
		case <-again:
		}
	}
}

// TestGuestsGetIPv6: addresses by DHCPv6, and a router by its advertisements
// where the network reaches out, all of it with rules against spoofing.
func TestGuestsGetIPv6(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	for _, nat := range []bool{true, false} {
		t.Run(map[bool]string{true: "NAT", false: "Isolated"}[nat], func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			n := w.open(t)
			check(t, ensure(n, "wan")) // stands for the machine's own uplink
			outside := w.station(t, "wan", 9, "", "2001:db8::9/64")
			outside.listen(80)
			w.address(t, "wan", "2001:db8::1/64")
			spec := servedNetwork()
			spec.NAT = nat
			_, err := n.Ensure(t.Context(), spec, true)
			check(t, err, n.Settle(t.Context(), plugins.VerdictKeep))
			guest := w.station(t, spec.Bridge, 1, "")
			want := spec.Hosts[0].Addresses
			guest.port.AntiSpoof, guest.port.Addresses = true, want
			protect(t, n, plugins.Protection{Ports: []plugins.Port{guest.port}, Networks: []plugins.NetworkSpec{spec}, NATAllow: documentation()})
			if got, err := guest.solicit(t); err != nil || got != want[1] {
				t.Errorf("the guest was given %v, %v; want %v", got, err, want[1])
			}
			if got, err := guest.discover(t); err != nil || got != want[0] {
				t.Errorf("the guest was given %v, %v; want %v", got, err, want[0])
			}
			leases, err := n.Leases(t.Context())
			if err != nil || len(leases) != 2 || leases[0].Address != want[0] || leases[1].Address != want[1] || leases[1].MAC != guest.port.MAC {
				t.Errorf("the leases are %+v, %v; want both of %s", leases, err, guest.port.MAC)
			}
			guest.address(want[1].String() + "/64")
			if !nat {
				if guest.router(t) {
					t.Error("an isolated network names a router")
				}
				guest.route("fd80::1")
				guest.misses("the world outside, though it tries", "", "[2001:db8::9]:80")
				return
			}
			guest.awaitRouter(t)
			guest.reaches("the world outside", "", "[2001:db8::9]:80")
			guest.listen(80)
			outside.route("2001:db8::1")
			outside.misses("the guest from outside", "", "[fd80::77]:80")
		})
	}
}
