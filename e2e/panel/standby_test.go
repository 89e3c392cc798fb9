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
	if result := c.Run("vm", "create", "db", "--disk", "4MiB", "--ha", "lease"); result.Status != 0 {
		t.Fatal(result)
	}
	browse(t, c, "standby.mjs", shots(t, "standby"))
}
