//go:build e2e

package panel_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestMainScreens takes one cluster from empty to healthy to failing, and then repairs it with the panel's buttons.
func TestMainScreens(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	dir := shots(t, "screens")
	browse(t, c, "screens.mjs", dir, "PANEL_STATE=empty")

	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(hook.Close)
	for _, n := range c.Nodes {
		n.Configure("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\n")
	}
	c.Must("alert", "receiver", "create", "chat", "--url", hook.URL)
	c.Must("alert", "route", "create", "all", "--to", "chat")
	c.Must("alert", "test", "chat")
	store := filepath.Join(t.TempDir(), "vault")
	c.Must("backup-store", "create", "vault", "--url", store, "--node", "node1", "--recovery-key-out", store+".key")
	c.Must("network", "create", "office", "--driver", "nat", "--subnet", "10.9.0.0/24", "-l", "default=true")
	c.Must("node", "cordon", "node1")
	c.Must("node", "cordon", "node3")
	for _, name := range []string{"db", "mail", "web"} {
		c.Must("vm", "create", name, "--disk", "4MiB", "--cpus", "4", "--memory", "12GiB")
	}
	c.Must("node", "uncordon", "node1")
	c.Must("node", "uncordon", "node3")
	c.Must("backup-policy", "create", "nightly", "--store", "vault", "--all-vms", "--every", "24h", "--keep-daily", "7")
	browse(t, c, "screens.mjs", dir, "PANEL_STATE=healthy")

	c.Node("node3").Kill()
	c.Leader(c.Others(c.Node("node3"))...)
	browse(t, c, "screens.mjs", dir, "PANEL_STATE=failing")
}
