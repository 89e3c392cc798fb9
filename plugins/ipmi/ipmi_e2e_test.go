//go:build e2e

package ipmi_test

import (
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/e2e/fakeboard"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// TestIPMI runs the suite of the contract.
func TestIPMI(t *testing.T) {
	t.Parallel()
	plugintest.Board(t, func(t *testing.T) plugintest.BoardHarness {
		b := fakeboard.StartIPMI(t)
		return plugintest.BoardHarness{Board: way(b.At, fakeboard.Password, ""), Stranger: way(b.At, "canary-wrong", ""), Password: "canary-wrong",
			Away: way(netip.MustParseAddrPort("127.0.0.1:1"), fakeboard.Password, ""), UUID: fakeboard.UUID, Set: func(t *testing.T, on bool) { b.Set(t, on) }}
	})
}
