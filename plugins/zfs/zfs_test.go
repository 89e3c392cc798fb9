package zfs_test

import (
	"os"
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

func TestALockedDatasetIsUnavailableAndHasNoDamagedVolumes(t *testing.T) {
	const program = `#!/bin/sh
case "$*" in
*keystatus*) printf '1\t1\tfilesystem\tdev\tvisible\tunavailable\n' ;;
*) printf 'tank/vms/volume-00000001-0000-4000-8000-000000000000\t1\t1\t1\t-\t-\n' ;;
esac`
	dir := t.TempDir()
	path := filepath.Join(dir, "zfs")
	if err := os.WriteFile(path, []byte(program), 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := zfs.Open(zfs.Config{Dir: dir, ZFS: path, QemuImg: filepath.Join(dir, "qemu-img")})
	if err != nil {
		t.Fatal(err)
	}
	pool := plugins.PoolSpec{Name: "tank", ZFS: &api.ZFSPool{Dataset: "tank/vms"}}
	if status, err := s.Status(t.Context(), pool); api.CodeOf(err) != api.CodeUnavailable || !status.Locked {
		t.Errorf("got %+v, %v", status, err)
	}
	if listed, err := s.List(t.Context(), pool); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("got %+v, %v", listed, err)
	}
}
