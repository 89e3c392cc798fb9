//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAXenVMIsCreatedAndMovedToKVM(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 2, Args: []string{"--xen-nodes", "1"}})
	browse(t, c, "xen.mjs", shots(t, "xen"))
}
