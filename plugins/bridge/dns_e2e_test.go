//go:build e2e

package bridge_test

import (
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

func TestChangingForwardedDomainsKeepsLeases(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	spec := w.serve(t, n)
	address, err := w.station(t, spec.Bridge, 1, "").discover(t)
	check(t, err)
	pid := w.served(t, spec.Bridge, 0)
	for _, domains := range [][]string{{"shop.test"}, {"shop.test", "_x.other.test"}, nil} {
		spec.DNS = plugins.DNSForwarding{Server: netip.MustParseAddrPort("127.0.0.1:5300"), Domains: domains}
		if needed, err := n.Ensure(t.Context(), spec, false); err != nil || needed {
			t.Fatalf("%v: trial %v, %v", domains, needed, err)
		}
		pid = w.served(t, spec.Bridge, pid)
		if leases, err := n.Leases(t.Context()); err != nil || len(leases) != 1 || leases[0].Address != address {
			t.Errorf("%v: leases %+v, %v", domains, leases, err)
		}
	}
	for _, domain := range []string{"", "#", "a/b", "a\nb"} {
		spec.DNS.Domains = []string{domain}
		if _, err := n.Ensure(t.Context(), spec, false); err == nil {
			t.Errorf("the domain %q was accepted", domain)
		}
	}
}
