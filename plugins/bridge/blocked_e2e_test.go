//go:build e2e

package bridge_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func TestAFirewallThatTheKernelCannotApplyBlocksOnlyItsOwnPort(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	if err := ensure(n, "lan"); err != nil {
		t.Fatal(err)
	}
	kernel, err := n.Probe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("connection tracking: %t %s", kernel.Stateful, kernel.Reason)
	filtered := w.station(t, "lan", 1, "", "10.80.0.1/24")
	client := w.station(t, "lan", 2, "", "10.80.0.2/24")
	server := w.station(t, "lan", 3, "", "10.80.0.3/24")
	client.address("10.80.0.99/24")
	filtered.listen(80)
	server.listen(80)
	filtered.port.Filtered = true
	filtered.port.Firewalls = []string{"default/web"}
	client.port.AntiSpoof = true
	protect(t, n, plugins.Protection{Ports: []plugins.Port{filtered.port, client.port},
		Firewalls: []plugins.Firewall{{Key: "default/web", Rules: []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolTCP}}}}})
	client.reaches("a guest without a firewall", "10.80.0.2", "10.80.0.3:80")
	client.misses("a spoofed address", "10.80.0.99", "10.80.0.3:80")
	if kernel.Stateful {
		client.reaches("an open port", "10.80.0.2", "10.80.0.1:80")
		return
	}
	client.misses("the blocked guest", "10.80.0.2", "10.80.0.1:80")
	filtered.misses("from the blocked guest", "", "10.80.0.3:80")
}
