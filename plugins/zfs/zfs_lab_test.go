//go:build lab && !race

package zfs_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/zfs"
)

// TestZFSPoolsKeepTheContracts runs against real ZFS and udev, in a machine with Debian's kernel.
func TestZFSPoolsKeepTheContracts(t *testing.T) {
	t.Parallel()
	if !lab.OnHost() {
		host := lab.Host{ZFS: true, Programs: []string{"qemu-img", "qemu-io", "prlimit"}, MemoryMiB: 1536, Timeout: 30 * time.Minute}
		host.Retest(t, "^TestZFSPoolsKeepTheContracts$")
		return
	}
	must(t, exec.Command("/lib/systemd/systemd-udevd", "--daemon", "--resolve-names=never").Run())
	run(t, "truncate", "-s", "1G", "/tmp/vdev") // a whole disk would need more rules of udev
	run(t, "zpool", "create", "-m", "none", "-o", "cachefile=none", "tank", "/tmp/vdev")
	kind := plugintest.PoolKind{Devices: true, Slow: true, New: newPool, Left: zvols, Images: 1, Clones: 3,
		Cloned: func(clones int) int { return 1 + clones },
		Lose:   lose,
	}
	for name, test := range map[string]func(*testing.T){
		"Storage": func(t *testing.T) { plugintest.Storage(t, kind, func(t testing.TB) plugins.Storage { return open(t) }) },
		"Volumes": func(t *testing.T) {
			plugintest.Volumes(t, kind, func(t testing.TB) plugintest.VolumeStore { return open(t) }, write, read)
		},
		"Moments": func(t *testing.T) {
			plugintest.Moments(t, kind, func(t testing.TB) plugintest.MomentStore { return open(t) }, write, read)
		},
		"Transfers": func(t *testing.T) { transfers(t, kind) },
		"ImagesAreMadeOfVolumes": func(t *testing.T) {
			files, err := dir.Open(dir.Config{})
			must(t, err)
			plugintest.TemplateOf(t, kind, files, open(t), write, read)
		},
		"ALargeVolumeCostsOnlyItsData": func(t *testing.T) {
			files, err := dir.Open(dir.Config{})
			must(t, err)
			plugintest.LargeVolume(t, plugintest.LargeVolumeRig{Kind: kind, Store: open(t), Files: files})
		},
		"DiffsCoverEveryChange":          diffs,
		"RevertsKeepTheSnapshotTree":     tree,
		"ClonesOutliveTheirOrigins":      origins,
		"OnlyOurLeftoversAreDestroyed":   leftovers,
		"AnOpenVolumeGrowsAndIsNotLost":  inUse,
		"UnusableDatasetsAreUnavailable": unusable,
		"ARevertWithoutRoomIsALimit":     full,
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t) })
	}
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func run(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func open(t testing.TB) *zfs.Storage {
	t.Helper()
	s, err := zfs.Open(zfs.Config{Dir: t.TempDir()})
	must(t, err)
	return s
}

func poolOn(dataset string) plugins.PoolSpec {
	return plugins.PoolSpec{Name: "tank", ZFS: &api.ZFSPool{Dataset: dataset}}
}

func newPool(t testing.TB) plugins.PoolSpec {
	t.Helper()
	pool := poolOn("tank/" + uuid.NewString()[:8])
	run(t, "zfs", "create", pool.ZFS.Dataset)
	return pool
}

func list(t testing.TB, pool plugins.PoolSpec, types string) []string {
	t.Helper()
	return strings.Fields(run(t, "zfs", "list", "-H", "-r", "-t", types, "-o", "name", pool.ZFS.Dataset))
}

func zvols(t testing.TB, pool plugins.PoolSpec) []string { return list(t, pool, "volume") }

func lose(t testing.TB, pool plugins.PoolSpec) { run(t, "zfs", "destroy", "-R", pool.ZFS.Dataset) }

// openDevice retries while ZFS answers ERESTARTSYS, which it does after waiting one second for a lock.
func openDevice(t testing.TB, s plugins.Source, flag int) *os.File {
	t.Helper()
	const errRestart = syscall.Errno(512)
	for {
		f, err := os.OpenFile(s.Path, flag, 0)
		if !errors.Is(err, errRestart) {
			must(t, err)
			return f
		}
	}
}

func writeAt(t testing.TB, s plugins.Source, content []byte, at int64) {
	t.Helper()
	f := openDevice(t, s, os.O_WRONLY)
	_, err := f.WriteAt(content, at)
	must(t, err, f.Sync(), f.Close())
}

func write(t testing.TB, s plugins.Source, text string) {
	t.Helper()
	writeAt(t, s, bytes.Repeat([]byte(text), 512)[:512], 0)
}

func read(t testing.TB, s plugins.Source) string {
	t.Helper()
	f, head := openDevice(t, s, os.O_RDONLY), make([]byte, 512)
	_, err := f.Read(head)
	must(t, err, f.Close())
	return string(head)
}

func at(s plugins.Source, snapshot string) plugins.Source {
	s.Path += "@vm-" + snapshot
	return s
}

func transfers(t *testing.T, kind plugintest.PoolKind) {
	s := open(t)
	plugintest.Transfers(t, plugintest.TransferRig{
		Kind: kind, Store: s, Write: write, Read: read,
		Take: func(t testing.TB, of plugins.Source, name string) {
			must(t, s.TakeDisk(t.Context(), plugins.DiskSpec{Source: of}, name))
		},
		ReadAt: func(t testing.TB, of plugins.Source, name string) string { return read(t, at(of, name)) },
	})
}
