//go:build e2e

package cluster_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevault"
	"github.com/debvisor/debvisor/e2e/falseclock"
	"github.com/debvisor/debvisor/e2e/reals3"
)

func TestAWrongClockNeitherEndsNorShiftsALock(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	c := harness.Start(t, harness.Options{})
	n := c.Leader()
	clock := falseclock.Of(t, n.PID())
	store := t.TempDir()
	c.Must("backup-store", "create", "vault", "--url", store, "--node", n.Name, "--lock", "7d", "--recovery-key-out", t.TempDir()+"/key")
	c.Must("vm", "create", "db", "--memory", "64MiB", "--disk", "4MiB", "--node", n.Name)
	c.Must("backup", "create", "db", "--name", "first")
	for name, by := range map[string]time.Duration{"ahead": year, "behind": -year} {
		clock.Ahead(by)
		clockIsWrong(t, c, n, true)
		c.Must("backup", "create", "db", "--name", name)
		c.Must("backup", "prune", "--keep-last", "1", "--yes")
		c.Must("backup-store", "gc", "vault")
		if records, _ := filepath.Glob(store + "/locks/*"); len(records) == 0 {
			t.Errorf("%s: the key file has lost its lock", name)
		}
		clock.Ahead(0)
		clockIsWrong(t, c, n, false)
	}
	var all []api.Backup
	if err := json.Unmarshal([]byte(c.Must("backup", "list", "-o", "json").Stdout), &all); err != nil || len(all) != 3 {
		t.Fatalf("%d backups are left: %v", len(all), err)
	}
	for _, b := range all {
		if !b.Good() || time.Until(b.LockedUntil).Round(24*time.Hour) != 7*24*time.Hour {
			t.Errorf("%s is %s, and locked until %v", b.Name, b.State, b.LockedUntil)
		}
	}
}

func TestRootGetsAFullLockedStoreToWorkAgain(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	if err := syscall.Mount("debvisor-test", store, "tmpfs", 0, "size=96m"); err != nil {
		t.Skip("cannot mount a small file system:", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(store, syscall.MNT_DETACH) })
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Must("backup-store", "create", "vault", "--url", store, "--lock", "7d", "--recovery-key-out", t.TempDir()+"/key")
	for _, vm := range []string{"old", "new"} {
		disk := make([]byte, 50*api.MiB)
		_, _ = rand.Read(disk[api.MiB:])
		file := filepath.Join(t.TempDir(), "disk.raw")
		if err := os.WriteFile(file, disk, 0o600); err != nil {
			t.Fatal(err)
		}
		c.Must("image", "create", vm, "--format", "raw", "--file", file)
		c.Must("vm", "create", vm, "--memory", "64MiB", "--image", vm)
	}
	c.Must("backup", "create", "old", "--name", "first")
	for _, refused := range [][]string{{"backup", "create", "new"}, {"backup", "delete", "first", "--yes"}} {
		if got := c.Run(refused...); got.Status == 0 {
			t.Fatal(got)
		}
	}
	c.Must("local", "backup", "unlock", "vault", "--all", "--data-dir", c.Nodes[0].DataDir())
	c.Must("backup", "delete", "first", "--yes")
	c.Must("backup-store", "gc", "vault")
	c.Must("backup", "create", "new", "--name", "second")
	c.Must("backup", "verify", "second")
}

func TestALockSurvivesARestoreOfAnOlderCluster(t *testing.T) {
	s := newPoolSite(t, "--shared --path DIR")
	s.create("db", "")
	s.run("backup-store backup-cluster vault")
	s.run("backup extract cluster --url %[1]s/vault --recovery-key %[1]s/key --out %[1]s/rescue", s.dir)
	s.run("backup-store set vault --lock 7d")
	s.backUp("db", "first")
	s.run("backup-store gc vault")
	s.whileOff(func() {
		s.check(os.RemoveAll(s.host.DataDir()))
		s.run("cluster restore %[1]s/rescue/cluster.backup --passphrase-file %[1]s/rescue/cluster.passphrase %s", s.dir,
			strings.Join(place(s.host), " "))
	})
	s.run("backup-store attach vault --recovery-key %s/key --take-over", s.dir)
	s.run("backup verify first")
	s.refuses("backup delete first --yes")
	var store api.BackupStore
	decode(t, s.run("backup-store show vault -o json"), &store)
	if store.Lock != 7*24*time.Hour {
		t.Errorf("new backups are locked for %v", store.Lock)
	}
}

func TestAStoreIsUnavailableWhileItsCredentialIsSealed(t *testing.T) {
	s := newPoolSite(t, "--path DIR")
	s3 := reals3.Start(t)
	vault := fakevault.Start(t)
	vault.Put("default/s3", map[string]any{"key": s3.Credential})
	s.host.Configure(`outbound_allow = ["127.0.0.0/8"]`)
	s.check(os.WriteFile(s.dir+"/id", []byte(fakevault.SecretID), 0o600))
	s.run("secret put id --file %s/id", s.dir)
	const store = `secret_store "bao" {
		address = %q
		ca      = %q
		auth {
			method = "approle"
			role   = "node"
			secret = secret("id")
		}
	}`
	s.check(os.WriteFile(s.dir+"/bao.hcl", fmt.Appendf(nil, store, vault.URL, vault.CA()), 0o600))
	s.run("apply -f %s/bao.hcl --yes", s.dir)
	s.run("backup-store create far --url %s --credential bao/s3#key --recovery-key-out %s/far.key", s3.Bucket("vms", false), s.dir)
	s.run("backup-store backup-cluster far")
	vault.Set(func() { vault.Sealed = true })
	s.fails(api.EventBackupFailed, "sealed")
	vault.Set(func() { vault.Sealed = false })
	s.retries("backup-store check far --timeout 20s")
}
