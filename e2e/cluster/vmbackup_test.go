//go:build e2e

package cluster_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/reals3"
)

// randomVM creates the VM web on a node, and returns its disk.
func randomVM(t *testing.T, c *harness.Cluster, node string, size int64) []byte {
	disk, file := make([]byte, size), filepath.Join(t.TempDir(), "disk.raw")
	_, _ = rand.NewChaCha8([32]byte{}).Read(disk)
	if err := os.WriteFile(file, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("image", "create", "disk", "--format", "raw", "--file", file)
	c.Must("vm", "create", "web", "--memory", "64MiB", "--image", "disk", "--node", node)
	return disk
}

// extracted reads the disk root of a backup without a cluster.
func extracted(t *testing.T, env []string, backup, url, key string) []byte {
	t.Helper()
	out := t.TempDir()
	if r := harness.Run(t, env, "backup", "extract", backup, "--url", url, "--recovery-key", key, "--out", out); r.Status != 0 {
		t.Fatal(r)
	}
	disk, err := os.ReadFile(filepath.Join(out, "root.raw"))
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// slowBackup starts a backup, and returns its task once that is writing.
func slowBackup(t *testing.T, c *harness.Cluster, name, bandwidth string) (task api.Task) {
	decode(t, c.Must("backup", "create", "web", "--name", name, "--full", "--bandwidth", bandwidth, "--no-wait", "-o", "json"), &task)
	harness.Until(t, time.Minute, "the backup reads a disk", func() (bool, string) {
		decode(t, c.Must("task", "show", task.Name, "-o", "json"), &task)
		return strings.HasPrefix(task.Step, "storing disk "), task.State + " " + task.Step
	})
	return task
}

// The store is a directory that only node1 has, so the VM's node reaches it through that one.
func TestBackupsSurviveCrashesAndGarbageCollection(t *testing.T) {
	t.Parallel()
	c, dir := harness.Start(t, harness.Options{}), t.TempDir()
	for _, n := range c.Nodes {
		n.Behind("env", "-C", n.Dir)
		n.Configure("")
	}
	store, key := filepath.Join(c.Nodes[0].Dir, "store"), filepath.Join(dir, "key")
	disk := randomVM(t, c, "node2", 96*api.MiB)
	c.Must("backup-store", "create", "vault", "--url", "/proc/self/cwd/store", "--node", "node1", "--recovery-key-out", key)

	task := slowBackup(t, c, "first", "4MiB")
	c.Must("backup-store", "gc", "vault", "--no-wait")
	c.Must("vm", "restart", "web")
	c.Nodes[1].Configure("")
	if leader := c.Leader(); leader != c.Nodes[0] {
		leader.Configure("")
	}
	c.Must("task", "wait", task.Name, "--timeout", "3m")
	c.Must("backup-store", "gc", "vault")
	if !bytes.Equal(extracted(t, nil, "first", store, key), disk) {
		t.Error("the backup differs from the disk")
	}
	if _, err := os.Stat(filepath.Join(c.Nodes[1].Dir, "store")); err == nil {
		t.Error("node2 has created a store of its own")
	}

	c.Must("backup", "restore", "first", "--name", "copy", "--node", "node3", "--no-wait")
	c.Nodes[2].Configure("")
	c.Must("vm", "start", "copy", "--timeout", "3m")
	contains(t, c.Must("backup", "create", "copy", "--name", "again"), "read 96")
	if !bytes.Equal(extracted(t, nil, "again", store, key), disk) {
		t.Error("the restored disk differs")
	}

	if err := os.Rename(store, store+".away"); err != nil {
		t.Fatal(err)
	}
	hasText(t, c.Run("backup", "create", "web").Stderr, "backup_store/vault")
	contains(t, c.Must("backup", "status"), "failed")
	contains(t, c.Must("vm", "show", "web"), "running")
	if err := os.Rename(store+".away", store); err != nil {
		t.Fatal(err)
	}
	c.Must("backup", "create", "web")
}

func TestALockedBucketOutlivesItsClusterAndAPlainDelete(t *testing.T) {
	t.Parallel()
	s3, dir := reals3.Start(t), t.TempDir()
	url, credential := s3.Bucket("vms", true), filepath.Join(dir, "credential")
	if err := os.WriteFile(credential, []byte(s3.Credential+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func() *harness.Cluster {
		c := harness.Start(t, harness.Options{Nodes: 1})
		c.Must("secret", "put", "s3", "--file", credential)
		return c
	}
	c, oldKey, key := start(), filepath.Join(dir, "old"), filepath.Join(dir, "key")
	create := []string{"backup-store", "create", "vault", "--url", url, "--credential", "s3", "--lock", "1d", "--recovery-key-out", oldKey}
	hasText(t, c.Run(create...).Stderr, "outbound_allow")
	c.Nodes[0].Configure(`outbound_allow = ["127.0.0.0/8"]`)
	c.Must(create...)
	disk := randomVM(t, c, "node1", 8*api.MiB)
	c.Must("backup", "create", "web", "--name", "first")
	c.Must("backup-store", "rotate-key", "vault", "--recovery-key-out", key, "--yes")
	c.Must("backup", "create", "web", "--name", "second")
	hasText(t, c.Run("backup", "delete", "first", "--yes").Stderr, "is locked until")
	c.Shutdown()

	s3.HideAll("vms")
	c = start()
	c.Nodes[0].Configure(`outbound_allow = ["127.0.0.0/8"]`)
	contains(t, c.Must("backup-store", "attach", "vault", "--url", url, "--credential", "s3", "--recovery-key", key, "--take-over"),
		"belong to no tenant of this cluster: 2")
	hasText(t, c.Must("backup-store", "assign", "vault", "--all", "--yes").Stderr, "backups: 2")
	contains(t, c.Must("backup", "restore", "second", "--start"), "running")
	c.Must("backup", "create", "web", "--name", "third")
	id, secret, _ := strings.Cut(s3.Credential, ":")
	if !bytes.Equal(extracted(t, []string{"AWS_ACCESS_KEY_ID=" + id, "AWS_SECRET_ACCESS_KEY=" + secret}, "third", url, key), disk) {
		t.Error("the restored disk differs")
	}
}

func TestAStoreOnADeadNodeSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	dir := t.TempDir()
	store, key := filepath.Join(dir, "vault"), filepath.Join(dir, "key")
	disk := randomVM(t, c, "node3", api.MiB)
	c.Nodes[2].Kill()
	c.Leader(c.Nodes[:2]...)
	r := c.Run("backup-store", "create", "vault", "--url", store, "--node", "node3", "--recovery-key-out", key, "--timeout", "15s")
	if r.Status == 0 {
		t.Fatal(r)
	}
	hasText(t, r.Stderr, "see: debvisor why node/node3")
	hasText(t, r.Stderr, "keep its recovery key")

	c.Nodes[2].Start()
	harness.Until(t, 2*time.Minute, "the store takes a backup", func() (bool, string) {
		r := c.Run("backup", "create", "web", "--name", "first")
		return r.Status == 0, r.Stderr
	})
	if !bytes.Equal(extracted(t, nil, "first", store, key), disk) {
		t.Error("the extracted disk differs")
	}
}
