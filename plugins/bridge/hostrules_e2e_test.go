//go:build e2e

package bridge_test

import (
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func TestNATGuestsReachOnlyTheOpenPortsOfAnyNode(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "wan"))
	outside := w.station(t, "wan", 9, "", "93.184.216.9/24", "93.184.216.2/24", "2600:1406::2/64", "10.9.0.2/24", "10.9.1.2/24")
	for _, own := range []string{"93.184.216.1/24", "2600:1406::1/64", "10.9.0.1/24", "10.9.1.1/24"} {
		w.address(t, "wan", own)
	}
	spec := w.serve(t, n)
	guest := w.station(t, spec.Bridge, 1, "10.80.0.1", "10.80.0.77/24", "fd80::77/64")
	for _, port := range []int{22, 5353, 7443} {
		listenIn(t, w.path, port)
		outside.listen(port)
	}
	outside.listen(53)
	guest.listen(80)
	guest.awaitRouter(t)
	p := plugins.Protection{Networks: []plugins.NetworkSpec{spec}, NATAllow: []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}}
	protect(t, n, p)
	old, err := guest.dial("", "10.80.0.1:22", passTime)
	check(t, err)

	p.Networks[0].HostPorts = []api.PortMapping{{Protocol: "tcp", First: 7440, Last: 7449}, {Protocol: "udp", First: 22, Last: 22}}
	p.HostLimit = &plugins.HostLimit{DNS: []netip.AddrPort{netip.MustParseAddrPort("10.9.0.1:5353"), netip.MustParseAddrPort("[::]:5353")}}
	for _, node := range []string{"93.184.216.2", "2600:1406::2", "10.9.0.2", "10.9.1.2"} { // public, in nat_allow, and private
		p.HostLimit.Nodes = append(p.HostLimit.Nodes, netip.MustParseAddr(node))
	}
	protect(t, n, p)
	if err := talk(old, dropTime); !timedOut(err) {
		t.Errorf("a connection to a port that was closed: %v, want a timeout", err)
	}
	for _, host := range []string{"10.80.0.1", "[fd80::1]", "93.184.216.1", "[2600:1406::1]", "10.9.0.1",
		"93.184.216.2", "[2600:1406::2]", "10.9.0.2", "10.9.1.2"} {
		guest.reaches("the open port of "+host, "", host+":7443")
		guest.misses("another port of "+host, "", host+":22")
	}
	for _, to := range []string{"93.184.216.9:22", "10.9.0.1:5353", "[fd80::1]:5353", "93.184.216.2:53"} {
		guest.reaches("the internet or DNS at "+to, "", to)
	}
	guest.misses("the port of dns_listen at another address", "", "10.80.0.1:5353")
	host := &station{t: t, path: w.path}
	host.reaches("the guest, from its host", "", "10.80.0.77:80")
	host.reaches("the guest, from its host over IPv6", "", "[fd80::77]:80")
	w.unplug(t, guest)
	check(t, n.Remove(t.Context(), spec.Bridge))
}
