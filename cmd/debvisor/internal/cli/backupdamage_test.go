//go:build linux

package cli

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// corruptOneBlock damages the pack that holds the disk.
func (u backupUser) corruptOneBlock() {
	packs, _ := filepath.Glob(u.dir + "/vault/data/default/packs/*/*")
	for _, pack := range packs {
		if data, _ := os.ReadFile(pack); len(data) > len(u.disk) {
			data[len(data)/2] ^= 1
			writeIn(u.t, filepath.Dir(pack), filepath.Base(pack), string(data))
		}
	}
}

func (u backupUser) wantDamaged(names ...string) {
	u.t.Helper()
	for _, b := range u.backups() {
		if (b.Damage != "") != slices.Contains(names, b.Name) {
			u.t.Errorf("backup %s has the damage %q", b.Name, b.Damage)
		}
	}
}

func (u backupUser) salvage(backup, vm string) api.Salvage {
	u.t.Helper()
	u.must("backup restore " + backup + " --salvage --name " + vm)
	var row volumeRow
	decodeJSON(u.t, u.must("volume show "+vm+"-root -o json"), &row)
	return *cmp.Or(row.Replica.Salvage, &api.Salvage{})
}

func TestDamageIsMarkedSalvagedAndHealed(t *testing.T) {
	t.Parallel()
	const block = 256 << 10
	u := withVault(t)
	u.must("backup create web --name second")
	u.must("backup-store create far --url " + u.dir + "/far --recovery-key-out " + u.dir + "/far.key")
	u.must("backup copy second --to far")
	u.corruptOneBlock()
	u.fails("backup test first", "--salvage")
	u.wantDamaged("first", "second")

	extract := "backup extract second --url " + u.dir + "/vault --recovery-key " + u.dir + "/key --out " + u.dir
	u.fails(extract+"/x", "--salvage")
	u.says(extract+"/x --salvage", "salvage.json")
	u.must(extract + "/y --salvage --copy-url " + u.dir + "/far --copy-recovery-key " + u.dir + "/far.key")
	if got, _ := os.ReadFile(u.dir + "/y/root.raw"); !bytes.Equal(got, u.disk) {
		t.Error("the copy did not complete the extracted disk")
	}
	if got := u.salvage("second", "whole"); got.CopiedBytes != block || got.ZeroedBytes != 0 {
		t.Errorf("with a copy: %+v", got)
	}
	got := u.salvage("first", "partial")
	if got.ZeroedBytes != block || len(got.Zeroed) != 1 {
		t.Fatalf("without a copy: %+v", got)
	}

	u.must("backup create web --store vault")
	u.wantDamaged()
	u.holdsDisk("first", "key")
	u.must("backup create whole --store vault --name whole")
	u.holdsDisk("whole", "key")
	clear(u.disk[got.Zeroed[0].OffsetBytes:got.Zeroed[0].End()])
	u.must("backup create partial --store vault --name partial")
	u.holdsDisk("partial", "key")
}

// advised waits for the restore of a volume to fail, and returns the command with that beginning from its error.
func (u backupUser) advised(volume, command string) string {
	u.t.Helper()
	var row volumeRow
	u.eventually("the restore fails", func() bool {
		decodeJSON(u.t, u.must("volume show "+volume+" -o json"), &row)
		return row.state() == api.ReplicaFailed
	})
	match := regexp.MustCompile("debvisor (" + command + "[^;]*)").FindStringSubmatch(row.note())
	if match == nil {
		u.t.Fatalf("no %q in: %s", command, row.note())
	}
	return match[1]
}

func TestASafetyBackupTrustsNoUnreadBlock(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("vm stop web")
	u.corruptOneBlock()
	u.must("backup restore first --replace")
	u.wantDamaged()
	for _, b := range u.backups() {
		u.holdsDisk(b.Name, "key")
	}
}

func TestTheAdviceAfterAFailedReplaceWorks(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"revert", "backup restore"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			u := withVault(t)
			u.must("vm stop web")
			u.corruptOneBlock()
			u.must("backup restore first --replace --start --no-safety-backup --wait=false")
			revert := u.advised("web-root", "revert")
			u.must(u.advised("web-root", "vm stop"))
			if command != "revert" {
				u.must(u.advised("web-root", command))
			}
			u.must(revert)
			u.fails("backup restore first --replace", "--salvage")
			u.must("backup create web --name reverted")
			u.holdsDisk("reverted", "key")
		})
	}
}

func TestABackupThatBlocksGCIsNamedAndMarked(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	for _, pattern := range []string{"manifests/*", "packs/*/*"} {
		files, _ := filepath.Glob(u.dir + "/vault/data/default/" + pattern)
		for _, file := range files {
			writeIn(t, filepath.Dir(file), filepath.Base(file), "unreadable")
		}
		u.fails("backup-store gc vault", "debvisor backup delete first;", "debvisor backup-store gc vault")
		u.wantDamaged("first")
		u.must("backup delete first --yes")
		u.must("backup-store gc vault")
		var status api.BackupStatus
		decodeJSON(t, u.must("backup status -o json"), &status)
		if left, _ := filepath.Glob(u.dir + "/vault/data/default/packs/*/*"); len(left) > 0 || status.Stores[0].Error != "" {
			t.Errorf("%s: left %v in %+v", pattern, left, status.Stores)
		}
		u.must("backup create web --name first")
	}
	const unlisted = "7d444840-9dc0-41d1-b245-5ffdce74fad2"
	writeIn(t, u.dir+"/vault/data/default/manifests", unlisted+".1", "unreadable")
	u.fails("backup-store gc vault", "data/default/manifests/"+unlisted)
	u.rename("vault/data/default/manifests/"+unlisted+".1", "moved")
	u.must("backup-store gc vault")
}

func TestAScrubReplacesTheDamagedClusterBackup(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	packs, _ := filepath.Glob(u.dir + "/vault/data/_cluster/packs/*/*")
	for _, pack := range packs {
		data, _ := os.ReadFile(pack)
		data[len(data)/4] ^= 1
		writeIn(t, filepath.Dir(pack), filepath.Base(pack), string(data))
	}
	extract := "backup extract cluster --url " + u.dir + "/vault --recovery-key " + u.dir + "/key --out " + u.dir
	u.fails("backup-store scrub vault", "damaged cluster backups: 1")
	u.run(t, "backup-store", "scrub", "vault")
	if manifests, _ := filepath.Glob(u.dir + "/vault/data/_cluster/manifests/*"); len(manifests) != 2 {
		t.Errorf("two scrubs left %d cluster backups", len(manifests))
	}
	u.must("backup-store gc vault")
	u.must(extract + "/x")
	u.must("cluster restore " + u.dir + "/x/cluster.backup --verify --passphrase-file " + u.dir + "/x/cluster.passphrase")
}

// The first capture of an increment keeps only the changed blocks, but the backup of a grown disk needs all.
func TestTheBackupOfAGrownDiskIsWholeAtTheFirstAttempt(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("vm disk resize web root --size 3MiB")
	u.must("backup create web --name second")
	u.disk = append(u.disk, make([]byte, api.MiB)...)
	u.holdsDisk("second", "key")
}
