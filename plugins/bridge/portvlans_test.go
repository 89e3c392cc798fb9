//go:build lab && !race

package bridge_test

import (
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

func TestVLANListsOnDebiansKernel(t *testing.T) {
	if !lab.OnHost() {
		h := lab.Host{Modules: []string{"bridge", "8021q", "veth", "nft_meta_bridge"}, Programs: []string{"nft"}, Timeout: 4 * time.Minute}
		h.Retest(t, "^"+t.Name()+"$")
		return
	}
	for name, filtering := range map[string]bool{"Plain": false, "VLANAware": true} {
		t.Run("List"+name, func(t *testing.T) { guestsReachOnlyTheirVLANs(t, filtering) })
		t.Run("Shared"+name, func(t *testing.T) { guestsShareAVLANWithTheHost(t, filtering) })
	}
}

// doubleTag gives the station an address in VLAN 5 inside VLAN 100.
func (s *station) doubleTag(address string) {
	h := handleIn(s.t, s.path)
	outer, err := h.LinkByName("eth0.w")
	check(s.t, err)
	inner := &netlink.Vlan{LinkAttrs: attrs("inner"), VlanId: 5}
	inner.ParentIndex = outer.Attrs().Index
	check(s.t, h.LinkAdd(inner), h.LinkSetUp(inner))
	s.addressOn("inner", address)
}

func guestsReachOnlyTheirVLANs(t *testing.T, filtering bool) {
	t.Parallel()
	w := newWorld(t)
	n := w.open(t)
	outside := w.carrier(t, filtering)
	outside.vlan(100, "10.100.0.1/24")
	outside.vlan(101, "10.101.0.1/24")
	outside.doubleTag("10.5.0.1/24")
	outside.listen(80)
	uplink, err := w.handle(t).LinkByName(outside.port.Device)
	check(t, err, w.handle(t).BridgeVlanAddRange(uplink, 2, 4094, false, false, false, true))

	port := plugins.Port{Device: "dv525400000001", Bridge: "br0", MAC: "52:54:00:00:00:01", LimitVLANs: true, VLANs: []string{"90-100"}}
	protect(t, n, plugins.Protection{Ports: []plugins.Port{port}}) // before the guest starts
	guest := w.station(t, "br0", 1, "", "10.1.0.2/24")
	guest.vlan(100, "10.100.0.2/24")
	guest.vlan(101, "10.101.0.2/24")
	guest.doubleTag("10.5.0.2/24")
	guest.reaches("a listed VLAN", "", "10.100.0.1:80")
	guest.misses("another VLAN", "", "10.101.0.1:80")
	guest.misses("a VLAN behind a second tag", "", "10.5.0.1:80")

	port.VLANs = []string{"1", "101"}
	port.AntiSpoof = true
	port.Addresses = guest.port.Addresses
	protect(t, n, plugins.Protection{Ports: []plugins.Port{port}})
	guest.reaches("the untagged network", "", "10.1.0.1:80")
	guest.reaches("an added VLAN, with anti-spoofing", "", "10.101.0.1:80")
	guest.misses("a removed VLAN", "", "10.100.0.1:80")
	if got := w.passes(t, port.Device); filtering && !slices.Equal(got, []int{1, 101}) {
		t.Errorf("the port is in the VLANs %v", got)
	}

	port.VLANs = nil
	port.AntiSpoof = false
	protect(t, n, plugins.Protection{Ports: []plugins.Port{port}})
	guest.misses("a VLAN, without a list", "", "10.101.0.1:80")
	if !filtering {
		protect(t, n, plugins.Protection{})
		guest.reaches("the second tag, without a limit", "", "10.5.0.1:80")
	}
}

func guestsShareAVLANWithTheHost(t *testing.T, filtering bool) {
	t.Parallel()
	w := newWorld(t)
	n := w.open(t)
	outside := w.carrier(t, filtering)
	outside.vlan(100, "10.100.0.1/24")
	outside.listen(80)
	h := w.handle(t)
	br0, err := h.LinkByName("br0")
	check(t, err)
	own := &netlink.Vlan{LinkAttrs: attrs("br0.100"), VlanId: 100}
	own.ParentIndex = br0.Attrs().Index
	w.add(t, own)
	before := len(listed(t, h.LinkList))

	keep(t, n, office(100))
	guest := w.station(t, office(100).Bridge, 1, "", "10.100.0.2/24", "10.1.0.2/24")
	guest.reaches("the VLAN", "", "10.100.0.1:80")
	guest.misses("the untagged network", "10.1.0.2", "10.1.0.1:80")
	port, err := h.LinkByName(guest.port.Device)
	check(t, err, h.LinkDel(port), n.Remove(t.Context(), office(100).Bridge))
	if after := len(listed(t, h.LinkList)); after != before {
		t.Errorf("the host has %d devices, and had %d before the network", after, before)
	}
}
