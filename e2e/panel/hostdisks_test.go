//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestBlankDisksBecomeAPoolInThePanel(t *testing.T) {
	t.Parallel()
	needs(t)
	browse(t, harness.Start(t, harness.Options{Nodes: 2, Args: []string{"--host-commands"}}), "hostdisks.mjs", shots(t, "hostdisks"))
}
