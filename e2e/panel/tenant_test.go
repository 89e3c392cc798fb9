//go:build e2e

package panel_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestANewTenantWorksAtOnceInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Must("pool", "create", "fast")
	for _, store := range []string{"archive", "vault"} {
		c.Must("backup-store", "create", store, "--url", t.TempDir(), "--recovery-key-out", filepath.Join(t.TempDir(), "key"))
	}
	browse(t, c, "tenant.mjs", shots(t, "tenant"))
}
