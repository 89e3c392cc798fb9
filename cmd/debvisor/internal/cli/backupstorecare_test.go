//go:build linux

package cli

import (
	"path/filepath"
	"testing"
)

func TestAStoreGetsIndependentAndCurrentBackupsOnRequest(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.corruptOneBlock()
	u.must("backup create web --full --name full")
	u.holdsDisk("full", "key")
	u.holdsDisk("first", "key")
	u.wantDamaged()

	manifests := func() int {
		files, _ := filepath.Glob(u.dir + "/vault/data/*/manifests/*")
		return len(files)
	}
	before := manifests()
	last := u.vault().State.ClusterBackupAt
	u.says("backup-store backup-cluster vault --plan", "new cluster backup")
	u.must("backup-store backup-cluster vault")
	if manifests() != before+1 || !u.vault().State.ClusterBackupAt.After(last) {
		t.Errorf("the store has %d manifests, and had %d", manifests(), before)
	}
	u.says("backup-store attach vault --take-over --recovery-key "+u.dir+"/key", "backups found: 2")
	u.says("audit repair node1", "no known damage")
	u.exits(statusNotFound, "audit repair node9")
}
