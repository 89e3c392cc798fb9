package link

import (
	"net/netip"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Admit:      map[string]service.Admit{api.KindConfig: admitNetwork},
		Conditions: map[string]service.Judge{api.KindNode: judgeLinks},
		Safeguards: safeguards,
	}
}

// admitNetwork refuses a fallback network that is the primary one.
func admitNetwork(_ service.Caller, view *fsm.View, _, after api.Object) error {
	text := after.(*api.Config).FallbackNetwork
	if text == fsm.Settings(view).FallbackNetwork {
		return nil
	}
	subnet, _ := netip.ParsePrefix(text) // an empty one contains nothing
	for n := range fsm.Nodes.All(view) {
		primary, _ := netip.ParseAddrPort(n.Address) // a node with a host name checks that itself
		if subnet.Contains(primary.Addr()) {
			return api.Invalid("fallback_network", "contains %s, the cluster address of node %s",
				primary.Addr(), n.Name).Allow("the subnet of a second link")
		}
	}
	return nil
}

func safeguards(s *service.Survey) {
	for n := range fsm.Nodes.All(s.View) {
		if fsm.FallbackAddress(s.View, n) == "" {
			continue
		}
		loss := func(after *fsm.View) string {
			if fsm.Nodes.Get(after, n.Name) == nil {
				return ""
			}
			return "the current fallback link of " + service.Items + " is no longer used; " +
				"without one, VMs with HA freeze while the primary link is down"
		}
		s.Add(service.Safeguard{Type: api.RiskFallbackLink, Kind: api.KindNode, Object: &n.Meta,
			Item: n.Name, Loss: loss})
	}
}
