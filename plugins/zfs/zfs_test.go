package zfs_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/zfs"
)

func withoutZFS(t *testing.T) *zfs.Storage {
	t.Helper()
	dir := t.TempDir()
	s, err := zfs.Open(zfs.Config{Dir: dir, ZFS: filepath.Join(dir, "zfs"), QemuImg: filepath.Join(dir, "qemu-img")})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestANodeWithoutZFSNamesThePackages(t *testing.T) {
	_, err := withoutZFS(t).Status(t.Context(), plugins.PoolSpec{Name: "tank", ZFS: &api.ZFSPool{Dataset: "tank/vms"}})
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "zfsutils-linux") {
		t.Errorf("got %v", err)
	}
}

func TestZvolsAreToldApartFromLogicalVolumes(t *testing.T) {
	zvols, others := withoutZFS(t), withoutZFS(t)
	kinds := plugins.SnapshotKinds{plugins.SnapshotsOfZvols: zvols, plugins.SourceBlock: others}
	for path, want := range map[string]*zfs.Storage{
		"/dev/zvol/tank/volume-1": zvols, "/dev/vg0/volume-1": others, "/dev/zvol/volume-1": others,
	} {
		if got, err := kinds.Of(plugins.DiskSpec{Source: plugins.Source{Kind: plugins.SourceBlock, Path: path}}); err != nil || got != want {
			t.Errorf("%s has the wrong storage: %v", path, err)
		}
	}
}
