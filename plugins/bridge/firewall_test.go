//go:build lab && !race

package bridge_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// firewallsAreStateful: three guests on one bridge. The server has a
// firewall that lets in port 80 from anybody and port 81 from one group; the
// client is in that group and has a firewall that lets in nothing.
func firewallsAreStateful(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	if err := ensure(n, "lan"); err != nil {
		t.Fatal(err)
	}
	server := w.station(t, "lan", 1, "", "10.80.0.1/24", "fd80::1/64")
	client := w.station(t, "lan", 2, "", "10.80.0.2/24", "fd80::2/64")
	other := w.station(t, "lan", 3, "", "10.80.0.3/24", "fd80::3/64")
	for _, port := range []int{80, 81, 82} {
		server.listen(port)
	}
	client.listen(80)
	before, err := client.dial("", "10.80.0.1:82", passTime)
	if err != nil {
		t.Fatal(err)
	}
	server.port.Filtered, server.port.Firewalls = true, []string{"default/server"}
	client.port.Filtered, client.port.Firewalls = true, []string{"default/client"}
	p := plugins.Protection{
		Ports: []plugins.Port{server.port, client.port},
		Firewalls: []plugins.Firewall{
			{Key: "default/client"},
			{Key: "default/server", Rules: []api.FirewallRule{
				{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"80"}},
				{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"81"}, Groups: []string{"client"}},
				{Direction: api.Ingress, Protocol: api.ProtocolICMP, ICMPTypes: []string{"echo-request"}},
			}},
		},
		Groups: []plugins.Group{{Key: "default/client", Addresses: []netip.Addr{netip.MustParseAddr("10.80.0.2"), netip.MustParseAddr("fd80::2")}}},
	}
	protect(t, n, p)
	client.reaches("an allowed port", "", "10.80.0.1:80")
	client.reaches("an allowed port over IPv6", "", "[fd80::1]:80")
	other.reaches("a port that is open to anybody, without a firewall of its own", "", "10.80.0.1:80")
	client.reaches("a port that is open to the group", "", "10.80.0.1:81")
	client.reaches("a port that is open to the group, over IPv6", "", "[fd80::1]:81")
	other.misses("a port that is open to a group it is not in", "", "10.80.0.1:81")
	other.misses("the same over IPv6", "", "[fd80::1]:81")
	client.misses("a closed port", "", "10.80.0.1:82")
	server.misses("a guest that lets in nothing", "", "10.80.0.2:80")
	server.misses("the same over IPv6", "", "[fd80::2]:80")
	_ = before.Close()

	long, err := client.dial("", "10.80.0.1:80", passTime)
	if err != nil {
		t.Fatal(err)
	}
	p.Firewalls[1].Rules = nil // what runs goes on, what is new does not
	protect(t, n, p)
	if err := talk(long, passTime); err != nil {
		t.Errorf("an established connection after its rule was taken away: %v", err)
	}
	client.misses("a port whose rule was taken away", "", "10.80.0.1:80")

	p.Firewalls[1].Rules = []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"81"}, Groups: []string{"client"}}}
	p.Groups[0].Addresses = append(p.Groups[0].Addresses, netip.MustParseAddr("10.80.0.3"), netip.MustParseAddr("fd80::3"))
	protect(t, n, p)
	other.reaches("what is open to a group that it came into", "", "10.80.0.1:81")
	other.reaches("the same over IPv6", "", "[fd80::1]:81")

	p.Firewalls[0].Rules = []api.FirewallRule{{Direction: api.Egress, Protocol: api.ProtocolTCP, Ports: []string{"443"}}}
	p.Firewalls[1].Rules = []api.FirewallRule{{Direction: api.Ingress}}
	protect(t, n, p)
	client.misses("what its own rules do not let out", "", "10.80.0.1:80")
	other.reaches("a server that lets in all", "", "10.80.0.1:82")
}

// manyRulesAreAppliedAtOnce: interfaces with a firewall of as many rules as it
// can have, overlaps included. An emulated CPU needs its time for that.
func manyRulesAreAppliedAtOnce(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	p := plugins.Protection{}
	for _, key := range []string{"default/a"} {
		f := plugins.Firewall{Key: key}
		for range api.FirewallRulesMax {
			f.Rules = append(f.Rules, api.FirewallRule{Direction: api.Ingress, Protocol: api.ProtocolTCP,
				Ports: []string{"1-100", "50-200", "80", "201"}, CIDRs: []string{"10.0.0.0/8", "10.1.0.0/16", "fd00::/8", "fd80::/64"}})
		}
		p.Firewalls = append(p.Firewalls, f)
	}
	for i := range 24 {
		mac := net.HardwareAddr{0x52, 0x54, 0, 0, 1, byte(i)}
		nic := api.NIC{MAC: mac.String()}
		p.Ports = append(p.Ports, plugins.Port{Device: nic.Device(), Bridge: "lan", MAC: mac.String(), AntiSpoof: true, Filtered: true, Firewalls: []string{"default/a"},
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 80, 1, byte(i)})}})
	}
	begun := time.Now()
	protect(t, n, p)
	t.Logf("applied within %v", time.Since(begun))
}

// firewallsOnNAT: a guest with a firewall reaches out through the node's
// address and is given its addresses; what it did not ask for is not let in, be
// it from the node itself. What is translated is followed, too.
func firewallsOnNAT(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "wan")) // stands for the machine's own uplink
	outside := w.station(t, "wan", 9, "", "198.51.100.9/24", "2001:db8::9/64")
	outside.listen(80)
	outside.listen(81)
	w.address(t, "wan", "198.51.100.1/24")
	w.address(t, "wan", "2001:db8::1/64")
	spec := w.serve(t, n)
	guest := w.station(t, spec.Bridge, 1, "")
	guest.port.AntiSpoof, guest.port.Addresses = true, spec.Hosts[0].Addresses
	guest.port.Filtered, guest.port.Firewalls = true, []string{"default/web"}
	p := plugins.Protection{Ports: []plugins.Port{guest.port}, Firewalls: []plugins.Firewall{{Key: "default/web"}}, Networks: []plugins.NetworkSpec{spec}, NATAllow: documentation()}
	protect(t, n, p)
	if got, err := guest.discover(t); err != nil || got != spec.Hosts[0].Addresses[0] {
		t.Errorf("the guest was given %v, %v", got, err)
	}
	if got, err := guest.solicit(t); err != nil || got != spec.Hosts[0].Addresses[1] {
		t.Errorf("the guest was given %v, %v", got, err)
	}
	guest.address("10.80.0.77/24")
	guest.address("fd80::77/64")
	guest.route("10.80.0.1")
	guest.awaitRouter(t)
	guest.listen(80)
	machine := &station{t: t, path: w.path}
	for _, to := range []string{"198.51.100.9:80", "[2001:db8::9]:80"} {
		guest.reaches("the world outside", "", to)
	}
	for _, to := range []string{"10.80.0.77:80", "[fd80::77]:80"} {
		machine.misses("the guest, from its node", "", to)
	}
	p.Firewalls[0].Rules = []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"80"}, CIDRs: []string{"10.80.0.1/32", "fd80::1/128"}},
		{Direction: api.Egress, Protocol: api.ProtocolTCP, Ports: []string{"81"}}}
	protect(t, n, p)
	for _, to := range []string{"10.80.0.77:80", "[fd80::77]:80"} {
		machine.reaches("a port that is open to the node", "", to)
	}
	for _, host := range []string{"198.51.100.9", "2001:db8::9"} {
		guest.reaches("a port outside that its rules name", "", net.JoinHostPort(host, "81"))
		guest.misses("a port outside that its rules do not name", "", net.JoinHostPort(host, "80"))
	}
	w.unplug(t, guest)
	check(t, n.Remove(t.Context(), spec.Bridge))
}

// The agent loads the rules of VMs that are about to start.
func rulesWaitForTheirPorts(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "lan"))
	client := w.station(t, "lan", 2, "", "10.80.0.2/24")
	ahead := plugins.Port{Device: "dv525400000001", Bridge: "lan", MAC: "52:54:00:00:00:01", Filtered: true,
		Addresses: []netip.Addr{netip.MustParseAddr("10.80.0.1")}, Firewalls: []string{"default/server"}}
	web := api.FirewallRule{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"80"}}
	protect(t, n, plugins.Protection{Ports: []plugins.Port{ahead},
		Firewalls: []plugins.Firewall{{Key: "default/server", Rules: []api.FirewallRule{web}}}})

	server := w.station(t, "lan", 1, "", "10.80.0.1/24")
	server.listen(80)
	server.listen(81)
	client.reaches("an allowed port", "", "10.80.0.1:80")
	client.misses("a closed port", "", "10.80.0.1:81")
}
