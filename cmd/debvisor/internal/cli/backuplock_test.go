//go:build linux

package cli

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// withLockedBackup has the backup "first" of the VM "web", in the locked store "vault".
func withLockedBackup(t *testing.T) backupUser {
	t.Parallel()
	dir := t.TempDir()
	u := backupUser{userOfDev(t, dir), dir, bytes.Repeat([]byte("data"), 1<<18)}
	u.must("image create disk --format raw --file " + writeIn(t, dir, "disk.raw", string(u.disk)))
	u.must("vm create web --memory 64MiB --image disk")
	u.must("backup-store create vault --lock 30d --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("backup create web --name first")
	return u
}

func (u backupUser) lockOf(name string) time.Duration {
	var b api.Backup
	decodeJSON(u.t, u.must("backup show -o json "+name), &b)
	return max(0, b.LockedUntil.Sub(b.Time).Round(time.Hour))
}

func TestADirectoryLocksBackupsUntilRootLiftsThat(t *testing.T) {
	u := withLockedBackup(t)
	u.says("backup status", "30d, enforced by debvisor")
	u.says("backup-store set vault --lock 90d --plan", "may need about")
	u.exits(statusConflict, "backup delete first --yes")
	u.exits(statusConflict, "backup-store set vault --lock 7d --fail-on-risk")
	u.must("backup-store set vault --lock 7d")
	u.must("backup-store gc vault")
	u.eventually("the store is deleted", func() bool { return u.run(t, "backup-store", "delete", "vault", "--yes").status == 0 })
	u.must("backup-store attach vault --take-over --url " + u.dir + "/vault --recovery-key " + u.dir + "/key")
	u.must("backup create web --name second")
	if first, second := u.lockOf("first"), u.lockOf("second"); first != 30*24*time.Hour || second != 7*24*time.Hour {
		t.Errorf("the locks are %v and %v", first, second)
	}

	var first api.Backup
	decodeJSON(t, u.must("backup show first -o json"), &first)
	manifest := filepath.Join(u.dir, "vault/data/default/manifests", first.Manifest+".1")
	if err := os.WriteFile(manifest, []byte("rotten"), 0o600); err != nil {
		t.Fatal(err)
	}
	u.fails("backup-store gc vault", "first")
	unlock := "local backup unlock vault first --data-dir " + u.dir + "/node1/data"
	u.must(unlock + " --plan")
	u.fails("backup delete first --yes", "local backup unlock vault first")
	u.must(unlock)
	u.must("backup delete first --yes")
	u.must("backup-store gc vault")
	u.exits(statusConflict, "backup delete second --yes")
	u.says("history backup/first -o json", "backup.unlock", "node:node1")
	u.holdsDisk("second", "key")
}

// The commands may fail. KEY is the newest key file that exists, and NEW a free name.
var attacksOnBackups = []string{
	"backup delete first --yes",
	"backup release first",
	"backup create web --store vault",
	"backup prune --keep-last 1 --yes",
	"backup-store set vault --lock 0s",
	"backup-store set vault --lock 1s",
	"backup-store gc vault",
	"backup-store rotate-key vault --rewrite",
	"backup-store rotate-key vault --recovery-key-out DIR/key-NEW --yes",
	"backup-store rotate-key vault --rewrite --recovery-key-out DIR/key-NEW --yes",
	"backup-store delete vault --yes; backup-store attach vault --take-over --lock 1s --url DIR/vault --recovery-key KEY",
	"backup-store attach vault --take-over --url DIR/vault --recovery-key KEY",
	"revert backup_store/vault --to 1 --yes",
	"vm delete web --purge --yes; vm create web --memory 64MiB --image disk",
}

func TestNoSequenceOfCommandsTakesALockedBackupFromItsRecoveryKey(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			u := withLockedBackup(t)
			for n, i := range rand.New(rand.NewPCG(seed, 0)).Perm(2 * len(attacksOnBackups)) {
				keys, _ := filepath.Glob(u.dir + "/key*")
				values := strings.NewReplacer("DIR", u.dir, "NEW", fmt.Sprint("n", 100+n), "KEY", keys[len(keys)-1])
				for command := range strings.SplitSeq(values.Replace(attacksOnBackups[i/2]), "; ") {
					got := u.run(t, strings.Fields(command)...)
					t.Log(got.status, command)
					if got.status == statusUsage {
						t.Fatal(got.err)
					}
				}
				u.holdsDisk("first", "key")
			}
		})
	}
}

func TestARetiredKeyRestoresItsBackupsAndWritesNone(t *testing.T) {
	u := withLockedBackup(t)
	u.must("backup-store rotate-key --yes vault --recovery-key-out " + u.dir + "/stolen")
	u.must("backup create web --name second")
	next := backupUser{user: userOfDev(t, t.TempDir())}
	attach := "backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir + "/key"
	next.fails(attach+" --take-over", "was retired")
	if got := next.must(attach); !strings.Contains(got.out+got.err, "was retired") {
		t.Errorf("no warning in %+v", got)
	}
	next.must("backup-store assign vault --all --yes")
	next.must("backup restore first")
	next.fails("backup create web")
	u.must("backup create web --name third")
}

func TestADirectoryInsideAStoreHidesNoBackup(t *testing.T) {
	u := withLockedBackup(t)
	u.must("backup-store rotate-key vault")
	nested := filepath.Join(u.dir, "vault/data/default/manifests", u.backups()[0].Manifest+".2")
	if err := os.Mkdir(nested, 0o700); err != nil {
		t.Fatal(err)
	}
	u.must("backup verify first")
	u.holdsDisk("first", "key")
}
