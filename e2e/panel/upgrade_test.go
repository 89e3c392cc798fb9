//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestHostsAreRebootedAndUpgradedFromThePanel(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "pinned", "--memory", "64MiB", "--node", "node2")
	browse(t, c, "upgrade.mjs", shots(t, "upgrade"))
}
