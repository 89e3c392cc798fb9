package bridge_test

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins/bridge"
)

func TestDialLeavesOnlyThroughItsBridge(t *testing.T) {
	t.Parallel()
	lan, host, _ := overlayPair(t, "192.0.2.%d/24")
	lan.station(t, "lan", 50, "", "192.0.2.50/24").listen(80)
	network := host.network.(*bridge.Network)
	for device, address := range map[string]string{"inside": "10.80.0.11:80", "eth0": "192.0.2.50:80"} {
		conn, err := network.Dial(t.Context(), device, netip.MustParseAddrPort(address))
		check(t, err)
		check(t, conn.Close())
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if conn, err := network.Dial(ctx, "inside", netip.MustParseAddrPort("192.0.2.50:80")); err == nil {
		check(t, conn.Close())
		t.Error("a connection for the guests' bridge reached the host's LAN")
	}
}
