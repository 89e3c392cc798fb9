//go:build e2e

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestRestoreKeepsLocalVolumes follows the runbook on a machine that still has its pool.
func TestRestoreKeepsLocalVolumes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	dir := t.TempDir()
	passphrase, image, backup := filepath.Join(dir, "passphrase"), filepath.Join(dir, "base.raw"), filepath.Join(dir, "backup")
	for name, text := range map[string]string{passphrase: "canary correct horse battery", image: strings.Repeat("\x00", 1<<16)} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.Must("image", "create", "base", "--file", image, "--format", "raw")
	c.Must("vm", "create", "db", "--memory", "64MiB", "--image", "base")
	c.Must("vm", "snapshot", "create", "db", "monday")
	c.Must("cluster", "backup", "--out", backup, "--passphrase-file", passphrase)
	n := c.Node("node1")
	c.Wants(4, "reset", "--data-dir", n.DataDir(), "--yes")
	c.Shutdown()

	c.Wants(2, "reset", "--data-dir", n.DataDir())
	c.Must("reset", "--data-dir", n.DataDir(), "--yes")
	restored := c.Must(append([]string{"cluster", "restore", backup, "--passphrase-file", passphrase}, place(n)...)...)
	if !strings.Contains(restored.Stderr, "default/db-root on node1") {
		t.Errorf("the restore does not name the volume: %v", restored)
	}
	n.Start()
	n.Ready(time.Minute)
	waitRunning(t, c.Client(10*time.Second), "db", time.Minute)
	contains(t, c.Must("volume", "show", "db-root"), "ready")
	c.Must("vm", "snapshot", "revert", "db", "monday", "--yes")
	harness.Until(t, time.Minute, "the node reports its image", func() (bool, string) {
		r := c.Must("image", "show", "base")
		return strings.Contains(r.Stdout, "node1"), r.Stdout
	})
	var vm struct{ Instance api.Instance }
	if decode(t, c.Must("vm", "show", "db", "-o", "json"), &vm); vm.Instance.Owner != "node1" {
		t.Errorf("the VM is on %q", vm.Instance.Owner)
	}
}
