//go:build e2e && linux

package cli

import (
	"fmt"
	"testing"
)

func TestAnAttachListsManyBackupsInFewEntries(t *testing.T) {
	t.Parallel()
	const count = 34
	u := backupUser{user: userOfDev(t, t.TempDir()), dir: t.TempDir()}
	u.must("vm create web --memory 64MiB --disk 1MiB")
	u.must("backup-store create vault --url " + u.dir + "/vault --recovery-key-out " + u.dir + "/key")
	for n := range count {
		if n == count/2 {
			u.must("vm set web --description changed")
		}
		u.must(fmt.Sprint("backup create web --name b", n))
	}
	next := backupUser{user: userOfDev(t, t.TempDir()), dir: u.dir}
	next.must("backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir + "/key")
	next.must("backup-store assign vault --all --yes")
	definitions := map[string]string{}
	for _, b := range u.backups() {
		definitions[b.Name] = b.Definition
	}
	entries := map[uint64]bool{}
	for _, b := range next.backups() {
		entries[b.Created] = true
		if b.Good() && b.Definition == definitions[b.Name] {
			delete(definitions, b.Name)
		}
	}
	if len(definitions) > 0 || len(entries) != 3 { // the newest, a full group, and the rest
		t.Errorf("%d entries; missing or different: %v", len(entries), definitions)
	}
}
