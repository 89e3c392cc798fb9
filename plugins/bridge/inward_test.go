//go:build e2e

package bridge_test

import (
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

// documentation is where tests have the world outside that guests reach.
func documentation() []netip.Prefix {
	return []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24"), netip.MustParsePrefix("2001:db8::/32")}
}

// TestGuestsBehindTheirNodeReachNothingPrivate: what others there take for their node is
// a guest. It reaches the internet, and of the rest only what is allowed, which opens no
// other private network of the node.
func TestGuestsBehindTheirNodeReachNothingPrivate(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "wan")) // stands for the machine's own uplink
	outside := w.station(t, "wan", 9, "", "93.184.216.9/24", "2600:1406::9/64", "10.9.0.9/24", "10.9.1.9/24", "fd99::9/64", "169.254.169.254/16")
	outside.listen(80)
	for _, own := range []string{"93.184.216.1/24", "2600:1406::1/64", "10.9.0.1/24", "10.9.1.1/24", "fd99::1/64", "169.254.169.1/16"} {
		w.address(t, "wan", own)
	}
	spec := w.serve(t, n)
	other := plugins.NetworkSpec{Bridge: "other", Revision: 1, Private: true, NAT: true, Gateways: []netip.Prefix{netip.MustParsePrefix("10.81.0.1/24")}}
	_, err := n.Ensure(t.Context(), other, true)
	check(t, err, n.Settle(t.Context(), plugins.VerdictKeep))
	neighbour := w.station(t, other.Bridge, 3, "10.81.0.1", "10.81.0.3/24")
	neighbour.listen(80)
	guest := w.station(t, spec.Bridge, 1, "10.80.0.1", "10.80.0.77/24", "fd80::77/64")
	sibling := w.station(t, spec.Bridge, 2, "", "10.80.0.78/24")
	sibling.listen(80)
	listenIn(t, w.path, 80)
	guest.awaitRouter(t)

	p := plugins.Protection{Networks: []plugins.NetworkSpec{spec, other}}
	protect(t, n, p)
	for _, to := range []string{"93.184.216.9:80", "[2600:1406::9]:80", "10.80.0.78:80", "10.80.0.1:80"} {
		guest.reaches("the internet, its own network and its node", "", to)
	}
	for _, to := range []string{"10.9.0.9:80", "10.9.1.9:80", "[fd99::9]:80", "169.254.169.254:80", "10.81.0.3:80"} {
		guest.misses("what is private: "+to, "", to)
	}
	p.NATAllow = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24"), netip.MustParsePrefix("10.9.0.0/25"), netip.MustParsePrefix("fd99::/64"), netip.MustParsePrefix("10.81.0.0/24")}
	protect(t, n, p)
	long, err := guest.dial("", "10.9.0.9:80", passTime)
	check(t, err)
	guest.reaches("what is allowed", "", "[fd99::9]:80")
	for _, to := range []string{"10.9.1.9:80", "169.254.169.254:80", "10.81.0.3:80"} {
		guest.misses("what is not allowed, or another private network: "+to, "", to)
	}
	p.NATAllow = nil
	protect(t, n, p)
	if err := talk(long, dropTime); !timedOut(err) {
		t.Errorf("a connection to what is no longer allowed: %v, want that nothing comes", err)
	}
	w.unplug(t, guest, sibling, neighbour)
	check(t, n.Remove(t.Context(), spec.Bridge), n.Remove(t.Context(), other.Bridge))
}
