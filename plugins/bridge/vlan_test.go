//go:build lab && !race

package bridge_test

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/plugins"
)

// vlan gives the station an address in a VLAN of its own card: its frames
// carry the tag.
func (s *station) vlan(id int, address string) {
	s.t.Helper()
	h := handleIn(s.t, s.path)
	card, err := h.LinkByName("eth0")
	check(s.t, err)
	a := attrs("eth0." + string(rune('a'+id%26)))
	a.ParentIndex = card.Attrs().Index
	link := &netlink.Vlan{LinkAttrs: a, VlanId: id}
	check(s.t, h.LinkAdd(link), h.LinkSetUp(link))
	s.addressOn(a.Name, address)
}

// carrier makes the bridge of an operator, with the world behind its uplink:
// a station that may speak with tags.
func (w *world) carrier(t testing.TB, filtering bool) *station {
	t.Helper()
	w.add(t, &netlink.Bridge{LinkAttrs: attrs("br0"), VlanFiltering: &filtering})
	h := w.handle(t)
	br0, err := h.LinkByName("br0")
	check(t, err, h.LinkSetUp(br0))
	return w.station(t, "br0", 200, "", "10.1.0.1/24")
}

func office(id int) plugins.NetworkSpec {
	name := string(rune('a' + id%26))
	return plugins.NetworkSpec{Bridge: "dv-office-" + name, Carrier: "br0", Trunk: "dt-office-" + name, VLAN: id, Uplink: true, Revision: 1}
}

// keep has a network made for good, with a trial.
func keep(t testing.TB, n plugins.Network, spec plugins.NetworkSpec) {
	t.Helper()
	if needed, err := n.Ensure(t.Context(), spec, true); err != nil || !needed {
		t.Fatalf("Ensure of %s: a trial %v, %v", spec.Bridge, needed, err)
	}
	check(t, n.Settle(t.Context(), plugins.VerdictKeep))
	if needed, err := n.Ensure(t.Context(), spec, false); err != nil || needed {
		t.Fatalf("Ensure of %s once more: a trial %v, %v", spec.Bridge, needed, err)
	}
}

// passes lists the VLANs that a device lets through on a bridge that filters.
func (w *world) passes(t testing.TB, device string) []int {
	t.Helper()
	h := w.handle(t)
	link, err := h.LinkByName(device)
	check(t, err)
	var out []int
	for _, info := range listed(t, h.BridgeVlanList)[int32(link.Attrs().Index)] {
		out = append(out, int(info.Vid))
	}
	return out
}

// vlansCarryGuests: what guests of a VLAN send leaves the machine with its tag
// and nothing else does, on a bridge that filters VLANs and on a plain one.
func vlansCarryGuests(t *testing.T, filtering bool) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	outside := w.carrier(t, filtering)
	uplink := outside.port.Device
	outside.vlan(100, "10.100.0.1/24")
	outside.vlan(101, "10.101.0.1/24")
	keep(t, n, office(100))
	keep(t, n, office(101))
	a := w.station(t, office(100).Bridge, 1, "", "10.100.0.2/24")
	b := w.station(t, office(101).Bridge, 2, "", "10.101.0.2/24", "10.100.0.9/24")
	c := w.station(t, office(100).Bridge, 3, "", "10.100.0.3/24", "10.1.0.3/24")
	outside.listen(80)
	a.listen(80)
	a.reaches("the VLAN outside", "", "10.100.0.1:80")
	b.reaches("the other VLAN outside", "", "10.101.0.1:80")
	c.reaches("a guest of the same VLAN", "", "10.100.0.2:80")
	b.misses("a guest of another VLAN", "10.100.0.9", "10.100.0.2:80")
	c.misses("what has no tag, from a VLAN", "10.1.0.3", "10.1.0.1:80")
	if filtering {
		for _, device := range []string{uplink, "br0"} {
			if got := w.passes(t, device); !slices.Contains(got, 100) || !slices.Contains(got, 101) {
				t.Errorf("%s lets through %v, want 100 and 101 among them", device, got)
			}
		}
	}
	h := w.handle(t)
	for _, guest := range []*station{b} {
		link, err := h.LinkByName(guest.port.Device)
		check(t, err, h.LinkDel(link), n.Remove(t.Context(), office(101).Bridge))
	}
	for _, name := range []string{office(101).Bridge, office(101).Trunk} {
		if _, err := h.LinkByName(name); err == nil {
			t.Errorf("%s is still there", name)
		}
	}
	if filtering {
		if got := w.passes(t, uplink); slices.Contains(got, 101) || !slices.Contains(got, 100) {
			t.Errorf("%s lets through %v after VLAN 101 was removed", uplink, got)
		}
	}
	c.reaches("a guest of the VLAN that stayed", "", "10.100.0.2:80")
}

// vlansSetTheirCarrierUp: what is above a device that is down cannot be up, and
// what is taken back is down again.
func vlansSetTheirCarrierUp(t *testing.T) {
	w := newWorld(t)
	n := w.open(t)
	w.carrier(t, false)
	h := w.handle(t)
	br0, err := h.LinkByName("br0")
	check(t, err, h.LinkSetDown(br0))
	up := func() bool {
		br0, err := h.LinkByName("br0")
		check(t, err)
		return br0.Attrs().Flags&net.FlagUp != 0
	}
	if needed, err := n.Ensure(t.Context(), office(100), true); err != nil || !needed || !up() {
		t.Fatalf("Ensure: %v, %v; the carrier is up: %v", needed, err, up())
	}
	check(t, n.Settle(t.Context(), plugins.VerdictRefuse))
	if up() {
		t.Error("the carrier is still up after its change was taken back")
	}
}

// vlansAreTakenBack: a trial that failed leaves the operator's bridge as it
// was, with a VLAN of the operator's own.
func vlansAreTakenBack(t *testing.T) {
	w := newWorld(t)
	n := w.open(t)
	uplink := w.carrier(t, true).port.Device
	h := w.handle(t)
	port, err := h.LinkByName(uplink)
	check(t, err, h.BridgeVlanAdd(port, 101, false, false, false, true))
	for _, id := range []int{100, 101} {
		if needed, err := n.Ensure(t.Context(), office(id), true); err != nil || !needed {
			t.Fatalf("Ensure: %v, %v", needed, err)
		}
		check(t, n.Settle(t.Context(), plugins.VerdictRefuse))
		if _, err := h.LinkByName(office(id).Trunk); err == nil {
			t.Errorf("the device of VLAN %d is still there", id)
		}
	}
	if got := w.passes(t, uplink); slices.Contains(got, 100) || !slices.Contains(got, 101) || slices.Contains(w.passes(t, "br0"), 101) {
		t.Errorf("the uplink lets through %v, want what the operator had: 101", got)
	}
}

// guestsPutOnNoTags: a guest that may only speak for itself does not reach a
// VLAN by tagging its frames.
func guestsPutOnNoTags(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	outside := w.carrier(t, false)
	outside.vlan(100, "10.100.0.1/24")
	outside.listen(80)
	guest := w.station(t, "br0", 1, "", "10.1.0.2/24")
	guest.vlan(100, "10.100.0.2/24")
	guest.reaches("a VLAN, by its own tag, on a plain bridge", "", "10.100.0.1:80")
	guest.port.AntiSpoof = true
	for _, known := range [][]netip.Addr{append(guest.port.Addresses, netip.MustParseAddr("10.100.0.2")), nil} {
		guest.port.Addresses = known
		protect(t, n, plugins.Protection{Ports: []plugins.Port{guest.port}})
		guest.misses("a VLAN, by its own tag", "", "10.100.0.1:80")
		guest.reaches("what it may", "", "10.1.0.1:80")
	}
}

// bondsAreUplinks: a bond of two cards is the uplink of a bridge and carries a
// VLAN; guests go on when one of its cards loses its link.
func bondsAreUplinks(t *testing.T) {
	w := newWorld(t)
	n := w.open(t)
	filtering := true
	w.add(t, &netlink.Bridge{LinkAttrs: attrs("br0"), VlanFiltering: &filtering})
	w.add(t, &netlink.Bridge{LinkAttrs: attrs("switch")}) // stands for the one outside
	h := w.handle(t)
	bond := netlink.NewLinkBond(attrs("bond0"))
	bond.Mode, bond.Miimon = netlink.BOND_MODE_ACTIVE_BACKUP, 50
	w.add(t, bond)
	master, err := h.LinkByName("bond0")
	check(t, err)
	for _, name := range []string{"eth0", "eth1"} {
		w.add(t, &netlink.Veth{LinkAttrs: attrs(name), PeerName: name + "-far"})
		card, err := h.LinkByName(name)
		check(t, err, h.LinkSetMaster(card, master))
		far, err := h.LinkByName(name + "-far")
		w.join(t, name+"-far", "switch")
		check(t, err, h.LinkSetUp(far), h.LinkSetUp(card))
	}
	w.join(t, "bond0", "br0")
	for _, name := range []string{"br0", "switch"} {
		link, err := h.LinkByName(name)
		check(t, err, h.LinkSetUp(link))
	}
	check(t, h.LinkSetUp(master))
	found, err := n.Probe(t.Context())
	check(t, err)
	if b, ok := found.Bridge("br0"); !ok || len(b.Uplinks) != 1 || b.Uplinks[0] != "bond0" {
		t.Errorf("the bridge is %+v, want bond0 as its uplink", b)
	}
	outside := w.station(t, "switch", 200, "", "10.1.0.1/24")
	outside.vlan(100, "10.100.0.1/24")
	outside.listen(80)
	keep(t, n, office(100))
	if got := w.passes(t, "bond0"); !slices.Contains(got, 100) {
		t.Errorf("the bond lets through %v", got)
	}
	guest := w.station(t, office(100).Bridge, 1, "", "10.100.0.2/24")
	guest.reaches("the VLAN through the bond", "", "10.100.0.1:80")
	long, err := guest.dial("", "10.100.0.1:80", passTime)
	check(t, err)
	for _, cut := range []string{"eth0-far", "eth1-far"} {
		far, err := h.LinkByName(cut)
		check(t, err, h.LinkSetDown(far))
		guest.reaches("the VLAN without "+strings.TrimSuffix(cut, "-far"), "", "10.100.0.1:80")
		check(t, h.LinkSetUp(far))
	}
	if err := talk(long, passTime); err != nil {
		t.Errorf("a connection from before: %v", err)
	}
}

// whatIsRelatedPasses: the answer that nobody listens is told to a guest
// that lets in nothing, and large datagrams pass in their pieces.
func whatIsRelatedPasses(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "lan"))
	server := w.station(t, "lan", 1, "", "10.80.0.1/24", "fd80::1/64")
	client := w.station(t, "lan", 2, "", "10.80.0.2/24", "fd80::2/64")
	server.listenUDP(53)
	client.port.Filtered, client.port.Firewalls = true, []string{"default/client"}
	protect(t, n, plugins.Protection{Ports: []plugins.Port{client.port}, Firewalls: []plugins.Firewall{{Key: "default/client"}}})
	for _, to := range []string{"10.80.0.1", "fd80::1"} {
		if err := client.sendUDP(net.JoinHostPort(to, "9"), 10); !refused(err) {
			t.Errorf("a port that nobody listens on at %s: %v, want that it is refused", to, err)
		}
		if err := client.sendUDP(net.JoinHostPort(to, "53"), 5000); err != nil {
			t.Errorf("a datagram of 5000 bytes to %s and back: %v", to, err)
		}
	}
	if err := server.sendUDP("10.80.0.2:53", 10); refused(err) || err == nil {
		t.Errorf("a guest that lets in nothing: %v, want that nothing comes back", err)
	}
}

func refused(err error) bool {
	return err != nil && strings.Contains(err.Error(), syscall.ECONNREFUSED.Error())
}
