//go:build e2e

package panel_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestThePanelLeadsToTheManualAndItsSearch begins with a node that lacks the site. The script installs it, follows the links of
// pages, of a condition and of the palette, and searches it under the node's policy.
func TestThePanelLeadsToTheManualAndItsSearch(t *testing.T) {
	t.Parallel()
	needs(t)
	built := filepath.Join(harness.Root(t), "build", "manual")
	if _, err := os.Stat(filepath.Join(built, "contents.json")); err != nil {
		t.Skip("requires the manual: make manual")
	}
	served := filepath.Join(t.TempDir(), "manual")
	c := harness.Start(t, harness.Options{Nodes: 1, Program: []string{"env", "DEBVISOR_MANUAL_DIR=" + served, harness.Binary(t)}})
	store := filepath.Join(t.TempDir(), "vault")
	c.Must("backup-store", "create", "vault", "--url", store, "--node", "node1", "--recovery-key-out", store+".key")
	c.Must("vm", "create", "web", "--disk", "4MiB", "--wait")
	c.Must("backup", "create", "web", "--store", "vault")
	c.Must("cluster", "disarm", "a new switch")
	browse(t, c, "guides.mjs", shots(t, "guides"), "MANUAL_BUILT="+built, "MANUAL_SERVED="+served)
}
