package poolmark_test

import (
	"os"
	"testing"

	"github.com/debvisor/debvisor/agent/internal/poolmark"
	"github.com/debvisor/debvisor/api"
)

func TestAPoolUsesOnlyItsOwnStorage(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hasVolume := false
	pool := poolmark.Pool{Meta: &api.Meta{Name: "ssd"}, Path: t.TempDir() + "/mnt", DataDir: t.TempDir(),
		HasVolume: func() bool { return hasVolume }}
	disks := map[string]string{"first": t.TempDir(), "second": t.TempDir(), "none": t.TempDir()}
	mount := func(disk string, want api.Code) {
		t.Helper()
		check(os.RemoveAll(pool.Path))
		check(os.Symlink(disks[disk], pool.Path))
		if err := pool.Mark(); api.CodeOf(err) != want {
			t.Fatalf("with disk %s: got %v, want %q", disk, err, want)
		}
	}
	mount("first", "") // as after an upgrade
	mount("none", api.CodeUnavailable)
	mount("first", "")
	mount("second", api.CodeUnavailable)
	check(os.WriteFile(pool.Path+"/.debvisor-accept", nil, 0o600))
	mount("second", "")
	mount("first", api.CodeUnavailable)
	hasVolume = true
	mount("first", "")
	hasVolume = false
	mount("second", api.CodeUnavailable)
	if written, err := os.ReadDir(disks["none"]); len(written) > 0 || err != nil {
		t.Errorf("below the mount point: %v, %v", written, err)
	}
}
