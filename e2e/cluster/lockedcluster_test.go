//go:build e2e

package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/reals3"
)

// The steps are those of docs/runbooks/cluster-lost.md.
func TestALostClusterIsRestoredFromALockedBucket(t *testing.T) {
	t.Parallel()
	const allowLoopback = `outbound_allow = ["127.0.0.0/8"]`
	s3 := reals3.Start(t)
	url := s3.Bucket("vms", true)
	home := t.TempDir()
	credential, key, work := filepath.Join(home, "credential"), filepath.Join(home, "key"), filepath.Join(home, "work")
	if err := os.WriteFile(credential, []byte(s3.Credential), 0o600); err != nil {
		t.Fatal(err)
	}
	lost := harness.Start(t, harness.Options{Nodes: 1})
	lost.Nodes[0].Configure(allowLoopback)
	lost.Must("secret", "put", "s3", "--file", credential)
	disk := randomVM(t, lost, "node1", 8*api.MiB)
	lost.Must("backup-store", "create", "vault", "--url", url, "--credential", "s3", "--lock", "1d", "--recovery-key-out", key)
	harness.Until(t, 2*time.Minute, "the store has a cluster backup", func() (bool, string) {
		shown := lost.Must("backup-store", "show", "vault", "-o", "json").Stdout
		return strings.Contains(shown, "cluster_backup_at"), shown
	})
	lost.Must("backup", "create", "web")
	lost.Shutdown()

	wantUndeletable(t, s3, "vms", "data/"+api.BackupScopeCluster+"/")
	s3.HideAll("vms")
	id, secret, _ := strings.Cut(s3.Credential, ":")
	env := []string{"AWS_ACCESS_KEY_ID=" + id, "AWS_SECRET_ACCESS_KEY=" + secret}
	if r := harness.Run(t, env, "backup", "extract", "cluster", "--url", url, "--recovery-key", key, "--out", work); r.Status != 0 {
		t.Fatal(r)
	}

	address := beside(t, lost, "7")
	c := harness.Own(t, home, "DEBVISOR_ADDR="+address, "DEBVISOR_KEY="+lost.Key(),
		"DEBVISOR_CACERT="+filepath.Join(home, "node1", "data", "ca.pem"))
	n := c.Add("node1", address)
	restore := []string{"cluster", "restore", work + "/cluster.backup", "--passphrase-file", work + "/cluster.passphrase"}
	c.Must(append(restore, place(n)...)...)
	n.Start()
	n.Ready(time.Minute)
	n.Configure(allowLoopback)
	contains(t, c.Must("audit", "verify"), "the audit log is intact")
	contains(t, c.Must("history", "vm/web"), "create")
	c.Must("backup-store", "attach", "vault", "--url", url, "--recovery-key", key, "--take-over")
	c.Must("backup", "restore", "--lost", "--replace", "--yes")
	waitRunning(t, c.Client(10*time.Second), "web", time.Minute)
	c.Must("backup", "create", "web", "--name", "after")
	if !bytes.Equal(extracted(t, env, "after", url, key), disk) {
		t.Error("the restored disk differs")
	}
}

// wantUndeletable checks that the server refuses to delete any version of the objects below prefix.
func wantUndeletable(t *testing.T, s3 *reals3.Server, bucket, prefix string) {
	t.Helper()
	found := 0
	for o := range s3.Client.ListObjectsIter(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		if o.Err != nil {
			t.Fatal(o.Err)
		}
		if !strings.HasPrefix(o.Key, prefix) || strings.HasSuffix(o.Key, "/") {
			continue
		}
		found++
		if s3.Client.RemoveObject(t.Context(), bucket, o.Key, minio.RemoveObjectOptions{VersionID: o.VersionID}) == nil {
			t.Errorf("%s is not locked", o.Key)
		}
	}
	if found < 2 {
		t.Fatalf("found %d objects below %s, want a manifest and a pack", found, prefix)
	}
}
