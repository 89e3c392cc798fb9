//go:build e2e

package bridge_test

import (
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestNetworkKeepsItsContract(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add(t, &netlink.Bridge{LinkAttrs: attrs("br0")})
	w.add(t, &netlink.Veth{LinkAttrs: attrs("eth0"), PeerName: "eth1"})
	w.join(t, "eth1", "br0")
	plugintest.Network(t, plugintest.Networks{Open: w.open, Plug: w.plug, Bridge: "br0", Card: "eth0", VLANs: w.hasVLANs(t), Private: needPrograms})
}
