package compat_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// Each store holds the backup of a VM, and a cluster backup in layout 2.
func TestAFrozenStoreIsExtractedWithItsRecoveryKey(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		if r >= version3 {
			t.Run(fmt.Sprint("Version", r), r.checkStoreIsExtracted)
		}
	}
}

func (r release) checkStoreIsExtracted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r.unpack(t, "store.tar.gz", dir)
	for _, backup := range []string{"monday", "cluster"} {
		result := harness.Run(t, nil, "backup", "extract", backup, "--out", dir,
			"--url", filepath.Join(dir, "backups"), "--recovery-key", filepath.Join(dir, "vault.key"))
		if result.Status != 0 {
			t.Fatal(result)
		}
	}
	read := func(name string) []byte {
		raw, err := os.ReadFile(filepath.Join(dir, name))
		check(t, err)
		return raw
	}
	info, err := cluster.VerifyBackup(bytes.NewReader(read("cluster.backup")), strings.TrimSpace(string(read("cluster.passphrase"))))
	check(t, err)
	got := fmt.Sprintf("index %d\nstate %s\ndisk %x\n", info.Index, info.StateHash, sha256.Sum256(read("root.raw")))
	if want := r.expected(t, "store.txt", func() string { return got }); got != want {
		t.Errorf("today's code extracts\n%sbut the release extracted\n%s", got, want)
	}
}
