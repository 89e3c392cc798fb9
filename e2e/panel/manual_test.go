//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestManualScreenshots takes the pictures that make screenshots copies into docs/images.
func TestManualScreenshots(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Args: []string{"--demo-data", "--default-network"}})
	c.Must("network", "set", "demo", "--span", "cluster")
	for _, name := range []string{"files", "mail"} {
		c.Must("vm", "create", name, "--memory", "4GiB", "--network", "demo", "--disk", "1GiB", "--node", "node3", "-l", "synthetic=true")
		c.Must("vm", "set", name, "--node", "")
		c.Must("backup", "create", name, "--store", "demo")
	}
	c.Must("vm", "snapshot", "create", "mail", "installed")
	c.Must("vm", "snapshot", "create", "mail", "before-upgrade")
	dir := shots(t, "manual")
	browse(t, c, "manual.mjs", dir, "PANEL_STATE=healthy")

	c.Node("node3").Kill()
	c.Leader(c.Others(c.Node("node3"))...)
	browse(t, c, "manual.mjs", dir, "PANEL_STATE=failing")
}
