//go:build e2e

package panel_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestALostDiskIsRecoveredFromTheListOfCopies(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	store := filepath.Join(t.TempDir(), "vault")
	c.Must("backup-store", "create", "vault", "--url", store, "--recovery-key-out", store+".key")
	c.Must("vm", "create", "db", "--disk", "4MiB", "--standby-rpo", "10m")
	c.Must("vm", "disk", "attach", "db", "logs", "--size", "4MiB")
	c.Must("backup", "create", "db", "--store", "vault", "--name", "nightly")
	c.Must("standby", "sync", "db")
	var root api.Meta
	if err := json.Unmarshal([]byte(c.Must("volume", "show", "db-root", "-o", "json").Stdout), &root); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if err := os.RemoveAll(filepath.Join(n.DataDir(), "pools/local/volumes", root.ID+".qcow2")); err != nil {
			t.Fatal(err)
		}
	}
	browse(t, c, "copies.mjs", shots(t, "copies"))
}
