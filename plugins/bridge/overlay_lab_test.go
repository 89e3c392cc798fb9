//go:build lab && !race

package bridge_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func firewallsFilterTheOverlay(t *testing.T) {
	_, a, b := overlayPair(t, "192.0.2.%d/24")
	b.guest.listen(22)
	b.rules.Firewalls = []plugins.Firewall{{Key: "default/web",
		Rules: []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"80"}}}}}
	b.rules.Ports[0].Filtered = true
	b.rules.Ports[0].Firewalls = []string{"default/web"}
	b.apply(t)
	for _, host := range []string{"10.80.0.12", "[fd80::12]"} {
		a.guest.reaches("an allowed port", "", host+":80")
		a.guest.misses("another port", "", host+":22")
	}
	b.guest.reaches("the reply to an outbound connection", "", "10.80.0.11:80")
}
