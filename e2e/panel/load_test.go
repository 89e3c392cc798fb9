//go:build e2e

package panel_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestPagesLoadOnlyTheBackupsAndTasksThatTheyShow(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	store := filepath.Join(t.TempDir(), "vault")
	c.Must("backup-store", "create", "vault", "--url", store, "--recovery-key-out", store+".key")
	for _, vm := range []string{"web", "db"} {
		c.Must("vm", "create", vm, "--disk", "4MiB")
		c.Must("backup", "create", vm, "--store", "vault", "--name", vm+"-nightly")
	}
	browse(t, c, "load.mjs", shots(t, "load"))
}
