package scan

import (
	"context"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// overlayEncryption recognizes WireGuard, but not IPsec or MACsec.
func (s *scanner) overlayEncryption(ctx context.Context, r *Result) {
	networks := slices.DeleteFunc(slices.Clone(list[api.Network](ctx, s, r, api.KindNetwork)),
		func(n api.Network) bool { return !n.SpansCluster() })
	if len(networks) == 0 {
		return
	}
	var exposed []string
	for _, node := range list[api.Node](ctx, s, r, api.KindNode) {
		if !node.Witness && node.Network.UnderlayType != "wireguard" {
			exposed = append(exposed, node.Name)
		}
	}
	if len(exposed) == 0 {
		return
	}
	for _, n := range networks {
		r.fail(api.KindNetwork+"/"+api.Key(n.Tenant, n.Name),
			"the VXLAN overlay is not encrypted on "+strings.Join(exposed, ", "),
			"Set overlay_address in each agent.hcl to the address of a WireGuard interface; see docs/reference/networks.md")
	}
}
