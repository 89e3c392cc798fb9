//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAStandbyIsAddedSyncedAndPromoted(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "db", "--disk", "4MiB")
	c.Must("vm", "set", "db", "--ha", "lease", "--no-wait") // the hosts have no watchdog
	browse(t, c, "standby.mjs", shots(t, "standby"))
}
