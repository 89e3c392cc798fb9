//go:build e2e

package cluster_test

import (
	"os"
	"path/filepath"
	"regexp"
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

	c.Wants(4, "reset", "--data-dir", n.DataDir())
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

// TestAReplacedNodeReturnsItsDisks follows the runbook, except that one VM is recovered from a backup and one from its standby.
func TestAReplacedNodeReturnsItsDisks(t *testing.T) {
	t.Parallel()
	c, dir := startDC(t, "east", 3), t.TempDir()
	c.do("backup-store create vault --node node1 --url " + dir + "/store --recovery-key-out " + dir + "/key")
	vms := []string{"waits", "restored", "promoted"}
	for _, vm := range vms {
		c.do("vm create " + vm + " --memory 64MiB --disk 8MiB --node node2")
		c.do("vm set " + vm + " --node=")
		c.write(vm+"-root", "older")
		c.do("backup create " + vm)
	}
	c.do("vm set promoted --standby-rpo 1h")
	c.do("standby sync promoted")
	for _, vm := range vms {
		c.write(vm+"-root", "newer")
	}

	host := c.Node("node2")
	c.lose(host)
	c.do("vm stop promoted --no-wait")
	c.do("reset --yes --data-dir " + host.DataDir())
	c.do("node confirm-off node2 --yes")
	contains(t, c.do("node remove node2 --force --yes --reason replaced"), "if its pools are intact")
	for _, vm := range vms[1:] {
		c.do("vm recover " + vm + " --yes")
		c.holds(vm+"-root", "older")
	}

	c.Must(append([]string{"join", token(t, c.Cluster) + "@" + c.Nodes[0].Address}, place(host)...)...)
	host.Start()
	host.Ready(time.Minute)
	waitRunning(t, c.conn, "waits", time.Minute)
	c.holds("waits-root", "newer")
	for vm, pattern := range map[string]string{"restored": `volume/\S+-before-restore`, "promoted": `backup/\S+-diverged-\S+`} {
		var returned string
		harness.Until(t, time.Minute, "the newer disk of "+vm+" is reported", func() (bool, string) {
			health := c.Run("health").Stdout
			returned = regexp.MustCompile(pattern).FindString(strings.ReplaceAll(health, "/default/", "/"))
			return returned != "", health
		})
		c.do("vm stop " + vm)
		c.do("vm recover " + vm + " --all-disks --yes --from " + returned)
		c.holds(vm+"-root", "newer")
	}
}
