//go:build e2e

package bridge_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// TestAServerThatWasKilledComesBack: with the leases that it had given.
func TestAServerThatWasKilledComesBack(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	spec := w.serve(t, n)
	guest := w.station(t, spec.Bridge, 1, "")
	want := spec.Hosts[0].Addresses[0]
	if got, err := guest.discover(t); err != nil || got != want {
		t.Fatalf("the guest was given %v, %v; want %v", got, err, want)
	}
	for range 3 {
		pid := w.served(t, spec.Bridge, 0)
		check(t, syscall.Kill(pid, syscall.SIGKILL))
		w.served(t, spec.Bridge, pid)
		if leases, err := n.Leases(t.Context()); err != nil || len(leases) != 1 || leases[0].Address != want {
			t.Errorf("after the server was killed the leases are %+v, %v", leases, err)
		}
		if got, err := guest.discover(t); err != nil || got != want {
			t.Errorf("after the server was killed the guest was given %v, %v; want %v", got, err, want)
		}
	}
	w.unplug(t, guest)
	check(t, n.Remove(t.Context(), spec.Bridge))
	if left := w.servers(t, spec.Bridge); len(left) != 0 {
		t.Errorf("with the network gone there are still the servers %v", left)
	}
}

// TestServersOutliveTheirAgent: the next agent takes the server over as it
// runs, and starts none beside it.
func TestServersOutliveTheirAgent(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	spec := w.serve(t, n)
	guest := w.station(t, spec.Bridge, 1, "")
	want := spec.Hosts[0].Addresses[0]
	if got, err := guest.discover(t); err != nil || got != want {
		t.Fatalf("the guest was given %v, %v", got, err)
	}
	first := w.served(t, spec.Bridge, 0)

	n.Close()
	if got, err := guest.discover(t); err != nil || got != want {
		t.Errorf("without an agent the guest was given %v, %v", got, err)
	}
	n = w.open(t)
	spec.Hosts = append(spec.Hosts, plugins.Host{MAC: "52:54:00:00:00:02", Addresses: []netip.Addr{netip.MustParseAddr("10.80.0.78")}})
	if needed, err := n.Ensure(t.Context(), spec, false); err != nil || needed {
		t.Fatalf("Ensure by the next agent: %v, %v", needed, err)
	}
	if now := w.served(t, spec.Bridge, 0); now != first {
		t.Errorf("process %d serves, want %d as before", now, first)
	}
	other := w.station(t, spec.Bridge, 2, "")
	if got, err := other.discover(t); err != nil || got.String() != "10.80.0.78" {
		t.Errorf("a guest that came with the next agent was given %v, %v", got, err)
	}

	check(t, syscall.Kill(first, syscall.SIGKILL)) // it is no child of the agent, who sees that all the same
	second := w.served(t, spec.Bridge, first)
	if got, err := guest.discover(t); err != nil || got != want {
		t.Errorf("after the server was killed the guest was given %v, %v", got, err)
	}

	n.Close()
	n = w.open(t)
	spec.MTU = 1400 // which guests are told: another configuration is another process
	if _, err := n.Ensure(t.Context(), spec, false); err != nil {
		t.Fatal(err)
	}
	w.served(t, spec.Bridge, second)
	w.unplug(t, guest, other)
	check(t, n.Remove(t.Context(), spec.Bridge))
	if left := w.servers(t, spec.Bridge); len(left) != 0 {
		t.Errorf("with the network gone there are still the servers %v", left)
	}
}

// TestAgentsEndTogetherWithServersTheyTookOver: both let go of the same process
// then, in any order.
func TestAgentsEndTogetherWithServersTheyTookOver(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	spec := w.serve(t, n)
	before := 0
	for range 10 {
		now := w.served(t, spec.Bridge, before)
		n.Close()
		n = w.open(t)
		if _, err := n.Ensure(t.Context(), spec, false); err != nil {
			t.Fatal(err)
		}
		killed(t, now) // which whoever watches it sees at the same moment
		n.Close()
		n = w.open(t)
		if _, err := n.Ensure(t.Context(), spec, false); err != nil {
			t.Fatal(err)
		}
		before = now
	}
	w.served(t, spec.Bridge, before)
	check(t, n.Remove(t.Context(), spec.Bridge))
}

// TestServersThatCouldReadNothingAreNotStarted: dnsmasq gives up its rights, and
// would answer nobody.
func TestServersThatCouldReadNothingAreNotStarted(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	closed := w.dir
	w.dir = filepath.Join(closed, "data", "networks")
	n := w.open(t)
	check(t, os.Chmod(closed, 0o700))
	_, err := n.Ensure(t.Context(), servedNetwork(), true)
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), closed+" is not accessible to other users") ||
		!strings.Contains(err.Error(), "chmod o+x "+closed) {
		t.Errorf("got %v", err)
	}
	h := w.handle(t)
	link, err := h.LinkByName("inside")
	check(t, err)
	if addresses := listed(t, func() ([]netlink.Addr, error) { return h.AddrList(link, netlink.FAMILY_V4) }); len(addresses) > 0 {
		t.Errorf("the bridge has kept %v", addresses)
	}
	check(t, os.Chmod(closed, 0o711))
	if needed, err := n.Ensure(t.Context(), servedNetwork(), true); err != nil || !needed {
		t.Errorf("once others can pass: %v, %v; want that it is on trial anew", needed, err)
	}
	check(t, n.Settle(t.Context(), plugins.VerdictRefuse))
}
