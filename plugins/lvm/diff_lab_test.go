//go:build lab && !race

package lvm_test

import (
	"os/exec"
	"testing"

	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// TestThinSnapshotsAreCompared begins with the metadata snapshot that a killed process leaves behind.
func TestThinSnapshotsAreCompared(t *testing.T) {
	t.Parallel()
	if !lab.OnHost() {
		host().Retest(t, "^TestThinSnapshotsAreCompared$")
		return
	}
	must(t, "pvcreate", "-qq", "/dev/vda")
	must(t, "vgcreate", "-qq", group, "/dev/vda")
	store, pool, k := open(t), thinPool(t), kind()
	made(t, store, pool, 1<<20) // activates the pool
	out, err := exec.Command("dmsetup", "message", group+"-"+pool.Name+"-tpool", "0", "reserve_metadata_snap").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	k.New = func(testing.TB) plugins.PoolSpec { return pool }
	plugintest.Diffs(t, k, store)
}
