//go:build linux

package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
)

func (u backupUser) survivesTheCluster() {
	next := backupUser{userOfDev(u.t, u.t.TempDir()), u.dir, u.disk}
	attach := "backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir
	next.fails(attach+"/second.key", "does not belong")
	next.must(attach + "/new-key")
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
	next.fails("backup-store scrub vault", filepath.Base(largest)[:16])
	next.says("backup list", "damaged")
	next.must("backup create web --name healed")
	next.says("backup verify unchanged", "is intact")
	next.says("backup-store show vault", "/vault")
	next.says("backup-store delete vault --plan", "the data stays in the store")
}
