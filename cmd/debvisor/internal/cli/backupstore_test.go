//go:build linux

package cli

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func (u backupUser) survivesTheCluster() {
	next := backupUser{userOfDev(u.t, u.t.TempDir()), u.dir, u.disk}
	attach := "backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir
	next.fails(attach+"/second.key", "does not belong")
	next.must(attach + "/new-key")
	next.must("backup-store assign vault --all --yes")
	next.says("backup restore unchanged --start", "vm web is restored and running")
	next.says("vm show web -o json", "/etc/token")
	next.fails("backup create web", "read-only")
	next.must(attach + "/new-key --take-over")
	next.must("backup create web --name after")
	next.holdsDisk("after", "new-key")
	u.fails("backup create web --store vault", "taken")
	var lost api.ClusterStatus
	decodeJSON(u.t, u.must("cluster status -o json"), &lost)
	extract := "backup extract cluster --url " + u.dir + "/vault --recovery-key " + u.dir + "/new-key --out " + u.dir + "/c"
	next.must(extract + " --cluster " + lost.ClusterID)
	next.says("cluster restore "+u.dir+"/c/cluster.backup --verify --passphrase-file "+u.dir+"/c/cluster.passphrase", lost.ClusterID)

	next.fails("backup-store scrub vault", u.damageLargestPack())
	next.says("backup list", "damaged")
	next.must("backup create web --name healed")
	next.says("backup verify unchanged", "is intact")
	next.says("backup-store show vault", "/vault")
	next.says("backup-store delete vault --plan -o wide", "the data stays in the store")
}

// damageLargestPack returns the beginning of the pack's name.
func (u backupUser) damageLargestPack() string {
	var largest string
	var size int64
	err := filepath.WalkDir(u.dir+"/vault", func(path string, d fs.DirEntry, err error) error {
		if info, _ := d.Info(); err == nil && info != nil && strings.Contains(path, "default") && info.Size() > size {
			largest, size = path, info.Size()
		}
		return err
	})
	if err != nil || os.Truncate(largest, size/2) != nil {
		u.t.Fatal(err, largest)
	}
	return filepath.Base(largest)[:16]
}

func TestAScrubSaysHowToRemoveBadPacksThatNoBackupNeeds(t *testing.T) {
	t.Parallel()
	u := backupUser{userOfDev(t, t.TempDir()), t.TempDir(), make([]byte, api.MiB)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(u.disk)
	u.must("image create disk --format raw --file " + writeIn(t, u.dir, "disk.raw", string(u.disk)))
	u.must("vm create web --memory 64MiB --image disk")
	u.must("backup-store create vault --url " + u.dir + "/vault --recovery-key-out " + u.dir + "/key")
	u.must("backup create web --name first")
	u.fails("backup verify first", u.damageLargestPack())
	if damage := u.backups()[0].Damage; damage == "" || strings.Contains(damage, "store is damaged") {
		t.Errorf("the backup is damaged: %s", damage)
	}
	u.must("backup delete first --yes")
	u.eventually("the backup is gone", func() bool { return len(u.backups()) == 0 })
	u.fails("backup-store scrub vault", "backup-store gc vault")
	u.must("backup-store gc vault")
	u.must("backup-store scrub vault")
}

func TestAnAttachListsDamagedBackupsLastAndCanBeResumed(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("secret put token --file " + writeIn(t, u.dir, "token", "hunter2-hunter2"))
	blank := strings.NewReplacer(`"web"`, `"blank"`, `image = "disk"`, `size = "1MiB"`, "uefi", "bios").Replace(backedUpFile)
	u.must("apply -f " + writeIn(t, u.dir, "vm.hcl", blank))
	u.must("backup create blank --name older")
	u.must("backup create blank --name newer")
	u.damageLargestPack()

	next := backupUser{userOfDev(t, t.TempDir()), u.dir, u.disk}
	attach := "backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir + "/key"
	next.must(attach)
	next.must("backup-store assign vault --all --yes")
	listed := map[string]api.Backup{}
	for _, b := range next.backups() {
		listed[b.Name] = b
	}
	if len(listed) != 3 || listed["first"].Damage == "" || listed["first"].Created < listed["older"].Created {
		t.Errorf("got %+v", listed)
	}
	next.must("secret delete token --yes") // as if the attach had ended before it restored the secret
	next.must(attach)
	next.says("secret list", "token")
}
