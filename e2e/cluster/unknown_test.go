//go:build e2e

package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestVMsOfADeadNodeAreUnknownUntilItReturns covers the command line and the metrics.
func TestVMsOfADeadNodeAreUnknownUntilItReturns(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "web", "--memory", "64MiB", "--disk", "8MiB", "--node", "node3")
	send := sender(t, c)
	until := func(state string) {
		t.Helper()
		harness.Until(t, time.Minute, "the VM is "+state, func() (bool, string) {
			row := c.Run("vm", "list").Stdout
			_, metrics := send(&request{method: "GET", path: "/metrics"})
			return strings.Contains(row, "web   "+state) && strings.Contains(string(metrics), `debvisor_instances{state="`+state+`"} 1`), row
		})
	}
	c.Node("node3").Kill()
	until("unknown")
	contains(t, c.Must("top"), "unknown")
	c.Node("node3").Start()
	until("running")
}
