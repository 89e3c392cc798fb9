//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestTheButtonOfAConditionPlansAndRepairs(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	c.Must("volume", "create", "ledger", "--size", "1MiB", "--node", "node3")
	c.Must("cluster", "disarm", "a new switch")
	browse(t, c, "advice.mjs", shots(t, "advice"))
}
