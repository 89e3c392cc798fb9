//go:build e2e && !race

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/faultfs"
)

const backupEnv = "DEBVISOR_BACKUP" // the file that the recorded process restores

// TestPowerLossAtAnyWriteOfARestoreLosesNothing: after each step of a restore, and of the first
// start after it, the directory opens with all that the backup has, or the same restore works again.
// So it is after a disk that failed meanwhile.
func TestPowerLossAtAnyWriteOfARestoreLosesNothing(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(recordedEnv); dir != "" {
		restoreRecorded(t, dir)
		return
	}
	harness.Isolated(t, func(t *testing.T) {
		backup, kept := backupFile(t)
		after := func(name string, record faultfs.Record, steps int, loss faultfs.Loss) {
			t.Run(fmt.Sprintf("%s after step %d %s", name, steps, loss), func(t *testing.T) {
				t.Parallel()
				l := &powerLoss{t: t, dir: t.TempDir(), promises: append(promisesOf(t, record[:steps]), kept)}
				if err := record.Image(l.dir, steps, loss, 1); err != nil {
					t.Fatal(err)
				}
				l.holds(func(cfg cluster.Config) error { return restoreFile(t, cfg, backup) })
			})
		}
		restored := func(record faultfs.Record) bool {
			return slices.ContainsFunc(promisesOf(t, record), func(p promise) bool { return p.Founded })
		}
		whole := recordOf(t, cluster.LogStoreWAL, nil, backupEnv+"="+backup)
		if !restored(whole) {
			t.Fatal("the restore fails on a sound disk")
		}
		for _, steps := range drawn(t, len(whole)) {
			for _, loss := range []faultfs.Loss{faultfs.LossNone, faultfs.LossAll, faultfs.LossSome} {
				after("no power", whole, steps, loss)
			}
		}
		for name, fault := range map[string]func(*faultfs.Disk){
			"a full disk":     (*faultfs.Disk).Fill,
			"a failed copy":   func(d *faultfs.Disk) { d.FailWrite("restoring.state") },
			"a failed write":  func(d *faultfs.Disk) { d.FailWrite("journal") },
			"a failed sync":   func(d *faultfs.Disk) { d.FailSync("state.bin") },
			"a failed rename": func(d *faultfs.Disk) { d.FailRename("identity") },
		} {
			record := recordOf(t, cluster.LogStoreWAL, fault, backupEnv+"="+backup)
			if restored(record) {
				t.Errorf("%s went unnoticed", name)
			}
			after(name, record, len(record), faultfs.LossNone)
		}
	})
}

// backupFile writes the backup of a cluster that is gone, and tells of a write in it.
func backupFile(t *testing.T) (string, promise) {
	t.Helper()
	c := start(t, 1, nil)
	out := c.must(c.nodes[0], tenant("kept"))
	var backup bytes.Buffer
	if err := c.nodes[0].Backup(t.Context(), &backup, passphrase); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].kill()
	file := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(file, backup.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return file, promise{Tenant: "kept", Index: out.Index}
}

func restoreFile(t *testing.T, cfg cluster.Config, file string) error {
	raw, err := os.ReadFile(file)
	if err == nil {
		_, err = cluster.RestoreBackup(t.Context(), cfg, bytes.NewReader(raw), passphrase, cluster.RestoreOptions{Name: "fresh"})
	}
	return err
}

// restoreRecorded restores and starts a node. If that fails it promises nothing.
func restoreRecorded(t *testing.T, dir string) {
	n := newNode(t, "fresh", func(cfg *cluster.Config) { cfg.DataDir = filepath.Join(dir, "node1") })
	if err := restoreFile(t, n.cfg, os.Getenv(backupEnv)); api.CodeOf(err) == api.CodeInvalid {
		t.Fatalf("the backup is blamed for the disk: %v", err)
	} else if err != nil {
		return
	}
	newRecorded(t, dir).founded(n)
}
