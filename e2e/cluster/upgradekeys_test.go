//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestRecoveryKeysOfVersion2StayRetiredAndCanBeRotated(t *testing.T) {
	t.Parallel()
	u := &upgrade{t: t, release: "d94af1b2", old: buildRelease(t, "d94af1b2")}
	u.Cluster = harness.Start(t, harness.Options{Nodes: 1, Program: []string{u.old}})
	store := filepath.Join(t.TempDir(), "vault")
	rotateWithOldCLI := func(key string) {
		if r := harness.RunProgram(t, u.Env, u.old, "backup-store", "rotate-key", "vault", "--recovery-key-out", key); r.Status != 0 {
			t.Fatal(r)
		}
	}
	u.Must("backup-store", "create", "vault", "--url", store, "--recovery-key-out", store+".1")
	var first api.BackupStore
	if err := json.Unmarshal([]byte(u.Must("backup-store", "show", "vault", "-o", "json").Stdout), &first); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf("backup_store \"vault\" {\nurl = %q\nrecovery_keys = %q\n}\n", store, first.RecoveryKeys)
	if err := os.WriteFile(store+".hcl", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	u.Must("apply", "--yes", "-f", store+".hcl")
	rotateWithOldCLI(store + ".2")
	outlastsTheFile := func(key string) {
		contains(t, u.Wants(1, "apply", "--yes", "-f", store+".hcl"), first.RecoveryKeys[0])
		u.Must("backup-store", "gc", "vault")
		u.Must("backup", "extract", "--url", store, "--recovery-key", key)
	}

	u.stop(u.Nodes[0])
	u.start(u.Nodes[0], false)
	outlastsTheFile(store + ".2")
	u.activate(u.Nodes[0])
	outlastsTheFile(store + ".2")
	rotateWithOldCLI(store + ".3")
	outlastsTheFile(store + ".3")
}
