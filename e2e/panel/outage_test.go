//go:build e2e

package panel_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// startWithVault starts a cluster whose first node has the backup store vault.
func startWithVault(t *testing.T, nodes int) *harness.Cluster {
	t.Helper()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: nodes})
	store := filepath.Join(t.TempDir(), "vault")
	c.Must("backup-store", "create", "vault", "--url", store, "--node", "node1", "--recovery-key-out", store+".key")
	return c
}

func TestOutageOfANodeIsRepairedFromTheOverview(t *testing.T) {
	t.Parallel()
	c := startWithVault(t, 3)
	c.Must("tenant", "create", "acme")
	var developer struct{ Key string }
	created := c.Must("key", "create", "dev", "--role", "developer", "--tenant-only", "acme", "-o", "json")
	if err := json.Unmarshal([]byte(created.Stdout), &developer); err != nil {
		t.Fatal(err)
	}
	c.Must("node", "cordon", "node1")
	c.Must("node", "cordon", "node2")
	for name, tenant := range map[string]string{"db": "default", "mail": "default", "shop": "acme"} {
		c.Must("vm", "create", name, "--disk", "4MiB", "--tenant", tenant)
		c.Must("backup", "create", name, "--store", "vault", "--tenant", tenant)
	}
	c.Must("vm", "create", "scratch", "--disk", "4MiB")
	c.Must("node", "uncordon", "node2")
	c.Node("node3").Kill()
	c.Leader(c.Others(c.Node("node3"))...)
	browse(t, c, "outage.mjs", shots(t, "outage-node"), "PANEL_OUTAGE=node", "PANEL_TENANT_KEY="+developer.Key)
}

func TestOutageOfAPinnedVMIsRepairedFromTheOverview(t *testing.T) {
	t.Parallel()
	c := startWithVault(t, 3)
	c.Must("pool", "create", "nas", "--shared", "--path", t.TempDir())
	c.Must("vm", "create", "db", "--disk", "4MiB", "--pool", "nas", "--node", "node3")
	c.Node("node3").Kill()
	harness.Until(t, 2*time.Minute, "the node is confirmed off", func() (bool, string) {
		r := c.Run("node", "confirm-off", "node3", "--yes")
		return r.Status == 0, r.String()
	})
	browse(t, c, "outage.mjs", shots(t, "outage-pinned"), "PANEL_OUTAGE=pinned")
}

func TestANewTabExplainsALostQuorum(t *testing.T) {
	t.Parallel()
	c := startWithVault(t, 3)
	for vm, node := range map[string]string{"web": "node1", "db": "node2", "mail": "node3"} {
		c.Must("vm", "create", vm, "--disk", "4MiB", "--node", node)
		c.Must("backup", "create", vm, "--store", "vault")
	}
	c.Node("node3").Kill()
	c.Node("node2").Stop() // the script lets it continue
	harness.Until(t, time.Minute, "node1 has no leader", func() (bool, string) {
		status, err := c.Node("node1").Status(10 * time.Second)
		return err == nil && status.Leader == "", "it has one"
	})
	browse(t, c, "quorum.mjs", shots(t, "quorum"), "PANEL_STOPPED="+strconv.Itoa(c.Node("node2").PID()))
}

func TestOutageOfANASIsRepairedFromTheOverview(t *testing.T) {
	t.Parallel()
	c := startWithVault(t, 1)
	nas := t.TempDir()
	c.Must("pool", "create", "nas", "--shared", "--path", nas)
	c.Must("pool", "create", "spare", "--shared", "--path", t.TempDir())
	for _, name := range []string{"db", "mail"} {
		c.Must("vm", "create", name, "--disk", "4MiB", "--pool", "nas")
		c.Must("backup", "create", name, "--store", "vault")
	}
	if err := errors.Join(os.Rename(nas, nas+".dead"), os.WriteFile(nas, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	browse(t, c, "outage.mjs", shots(t, "outage-nas"), "PANEL_OUTAGE=nas")
}

func TestOutageByRansomwareIsRepairedFromTheOverview(t *testing.T) {
	t.Parallel()
	c := startWithVault(t, 1)
	c.Must("vm", "create", "files", "--disk", "4MiB")
	c.Must("backup", "create", "files", "--store", "vault", "--name", "clean")
	c.Must("backup", "create", "files", "--store", "vault", "--name", "ruined")
	c.Must("vm", "protect", "files")
	browse(t, c, "outage.mjs", shots(t, "outage-ransomware"), "PANEL_OUTAGE=ransomware")
}
