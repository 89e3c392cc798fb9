//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestHAIsSetUpFromThePanel(t *testing.T) {
	t.Parallel()
	needs(t)
	browse(t, harness.Start(t, harness.Options{}), "setupha.mjs", shots(t, "setupha"))
}
