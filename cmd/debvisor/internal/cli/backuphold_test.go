//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAKeptBackupStaysKeptInAnotherCluster(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("backup create web --name second")
	u.must("backup create web --name third")
	u.must("backup keep first --note audit")
	u.must("backup keep second")
	u.must("backup-store gc vault")
	u.must("backup release second")
	u.must("backup-store gc vault")

	next := backupUser{userOfDev(t, t.TempDir()), u.dir, u.disk}
	next.must("backup-store attach vault --take-over --url " + u.dir + "/vault --recovery-key " + u.dir + "/key")
	next.must("backup-store assign vault --all --yes")
	next.must("backup prune --keep-last 1 --yes")
	next.must("backup-store gc vault")
	var first api.Backup
	decodeJSON(t, next.must("backup show first -o json"), &first)
	if left := next.backups(); !first.Kept || first.Note != "audit" || len(left) != 2 {
		t.Errorf("want the kept backup with its note, and the newest: %+v", left)
	}
	next.holdsDisk("first", "key")

	next.must("backup release first")
	next.must("backup delete first --yes")
	next.must("backup-store gc vault")
	if left := next.backups(); len(left) != 1 {
		t.Errorf("a released backup cannot be deleted: %+v", left)
	}
}
