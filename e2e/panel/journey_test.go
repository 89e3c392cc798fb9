//go:build e2e

package panel_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestGuidedFlowsInABrowser takes an empty cluster to a backed-up, monitored and restored VM by clicks alone, and then runs the
// other flows. The CLI must accept the recovery key and the export that the browser has saved.
func TestGuidedFlowsInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Nodes[0].Configure("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\n")
	addStandbyRegion(t, c)
	dir := t.TempDir()
	browse(t, c, "journey.mjs", shots(t, "journey"), "PANEL_FILES="+dir)
	if t.Failed() {
		return
	}
	c.Must("backup", "create", "ledger", "--store", "backups", "--name", "last")
	c.Must("backup", "extract", "last", "--url", filepath.Join(dir, "store"), "--recovery-key", filepath.Join(dir, "recovery.key"),
		"--out", filepath.Join(dir, "extracted"))
	c.Must("vm", "import", filepath.Join(dir, "export"), "--name", "by-cli", "--new-macs")
}
