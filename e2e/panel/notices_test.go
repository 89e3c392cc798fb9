//go:build e2e

package panel_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestNotificationsAreKeptUntilTheyAreRead tells somebody in two tabs of a VM that lost its
// host, of rights that come and go, and of a key and a certificate that end. It is all there
// when the page is loaded anew, and read in both tabs once it was looked at in one. Whoever
// signs in there next sees nothing of it.
func TestNotificationsAreKeptUntilTheyAreRead(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	first, file := "canary tramway olive quartz", filepath.Join(t.TempDir(), "first")
	if err := os.WriteFile(file, []byte(first), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("tenant", "create", "lab")
	c.Must("tenant", "create", "clock")
	c.Must("user", "create", "ada", "--role", "viewer")
	c.Must("user", "create", "kim", "--role", "viewer", "--tenant-only", "lab")
	for _, name := range []string{"ada", "kim"} {
		c.Must("user", "password", name, "--password-file", file)
	}
	c.Must("node", "cordon", "node1") // which serves the page, and stays
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB")
	c.Must("vm", "set", "web", "--ha", "lease", "--no-wait") // the hosts have no watchdog
	c.Must("vm", "create", "hers", "--cpus", "1", "--memory", "64MiB", "--off", "--tenant", "lab")
	c.Must("certificate", "create", "ada", "--life", "1m", "--out", filepath.Join(t.TempDir(), "ada.pem"))
	pids := map[string]int{}
	for _, n := range c.Nodes {
		pids[n.Name] = n.PID()
	}
	nodes, err := json.Marshal(pids)
	if err != nil {
		t.Fatal(err)
	}
	browse(t, c, "notices.mjs", shots(t, "notices"), "PANEL_NODES="+string(nodes), "PANEL_FIRST="+first)
}
