//go:build lab && !race

package floating_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

// TestOnDebiansKernel repeats the main tests there, and adds firewalls, which need connection tracking on bridges.
func TestOnDebiansKernel(t *testing.T) {
	if lab.OnHost() {
		onSites(t, firewallsFilterForwards)
		return
	}
	h := lab.Host{
		Modules: []string{"bridge", "veth", "nf_conntrack_bridge", "nf_conntrack_netlink", "nft_meta_bridge", "nft_ct", "nft_masq", "nft_nat",
			"nft_chain_nat", "nft_fib_inet"},
		Programs: []string{"nft", "ip", "nsenter", "dash"},
		Timeout:  8 * time.Minute,
	}
	h.Retest(t, "OnDebiansKernel|AndMoves|Relays|Expire")
}

func firewallsFilterForwards(s *site) {
	s.a.protect(plugins.Protection{
		Ports: []plugins.Port{{Device: "ona", Bridge: "br0", MAC: "02:00:00:00:00:07", Filtered: true, Firewalls: []string{"default/web"}}},
		Firewalls: []plugins.Firewall{{Key: "default/web",
			Rules: []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{"80"}}}}},
	})
	s.place(s.forward(s.lan(50), "tcp/8080:80", "tcp/22"), s.a, s.b)
	s.client.reaches(s.lan(50), 8080, "onA:80", s.lan(9))
	s.client.misses(s.lan(50), 22)
	s.next.reaches(s.lan(50), 8080, "onA:80", s.inside(1).Addr())
	s.onA.reaches(s.lan(50), 8080, "onA:80", s.inside(1).Addr())
}
