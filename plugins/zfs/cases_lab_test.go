//go:build lab && !race

package zfs_test

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/zfs"
)

const (
	block = 16 << 10
	mib   = 1 << 20
)

// rig is a volume of 4 MiB in a pool of its own.
type rig struct {
	*zfs.Storage
	t    *testing.T
	pool plugins.PoolSpec
	id   string
	disk plugins.DiskSpec
}

func newRig(t *testing.T) rig {
	r := rig{Storage: open(t), t: t, pool: newPool(t), id: uuid.NewString()}
	made, err := r.CreateVolume(t.Context(), r.pool, plugins.VolumeSpec{ID: r.id, Format: api.FormatRaw, SizeBytes: 4*mib - 1})
	must(t, err)
	r.disk = plugins.DiskSpec{Name: "root", Source: made.Source}
	return r
}

func (r rig) scribble(offset, length int64) {
	noise := make([]byte, length)
	_, err := rand.Read(noise)
	must(r.t, err)
	writeAt(r.t, r.disk.Source, noise, offset)
}

func (r rig) take() string {
	name := uuid.NewString()
	must(r.t, r.TakeDisk(r.t.Context(), r.disk, name))
	return name
}

func (r rig) diff(from, to string) (ranges []plugins.Range) {
	must(r.t, r.DiffDisk(r.t.Context(), r.disk, from, to, func(one plugins.Range) { ranges = append(ranges, one) }))
	return ranges
}

func content(t *testing.T, s plugins.Source) []byte {
	f := openDevice(t, s, os.O_RDONLY)
	all, err := io.ReadAll(f)
	must(t, err, f.Close())
	return all
}

func wantCode(t *testing.T, err error, code api.Code) {
	t.Helper()
	if err == nil || api.CodeOf(err) != code {
		t.Errorf("got %v, want %s", err, code)
	}
}

func diffs(t *testing.T) {
	r := newRig(t)
	run(t, "zfs", "set", "compression=lz4", r.pool.ZFS.Dataset)
	r.scribble(0, 4*mib)
	first := r.take()
	r.scribble(block+1, 10)
	writeAt(t, r.disk.Source, bytes.Repeat([]byte("compressible"), block/8), mib)
	run(t, "blkdiscard", "-o", "2097152", "-l", "32768", r.disk.Source.Path)
	run(t, "blkdiscard", "-o", "3145728", "-l", "1048576", r.disk.Source.Path)
	second := r.take()
	want := []plugins.Range{{Offset: block, Length: block}, {Offset: mib, Length: 2 * block}, {Offset: 2 * mib, Length: 2 * block},
		{Offset: 3 * mib, Length: mib}}
	if forward, back := r.diff(first, second), r.diff(second, first); !slices.Equal(forward, want) || !slices.Equal(back, want) {
		t.Errorf("changed: %v, and backwards %v; want %v", forward, back, want)
	}
	want = []plugins.Range{{Length: 2 * mib}, {Offset: 2*mib + 2*block, Length: mib - 2*block}}
	if got := r.diff("", second); !slices.Equal(got, want) {
		t.Errorf("allocated: %v, want %v", got, want)
	}
	if got := r.diff(second, r.take()); len(got) > 0 {
		t.Errorf("changed without a write: %v", got)
	}
	wantCode(t, r.DiffDisk(t.Context(), r.disk, uuid.NewString(), second, nil), api.CodeNotFound)
	_, err := r.SnapshotOptions(t.Context(), r.disk, uuid.NewString())
	wantCode(t, err, api.CodeNotFound)
	options, err := r.SnapshotOptions(t.Context(), r.disk, second)
	must(t, err)
	run(t, "qemu-img", "compare", "--image-opts", options, r.disk.Source.ImageOptions())
}

func tree(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	var names []string
	var contents [][]byte
	for _, offset := range []int64{0, 3 * mib, mib + 100} {
		r.scribble(offset, mib/2)
		names, contents = append(names, r.take()), append(contents, content(t, r.disk.Source))
	}
	_, err := r.GrowVolume(ctx, r.pool, r.id, 5*mib)
	must(t, err)
	r.scribble(4*mib, mib)
	run(t, "zfs", "snapshot", r.pool.ZFS.Dataset+"/volume-"+r.id+"@revert") // as a killed revert leaves it
	for _, i := range []int{0, 2, 1} {
		must(t, plugins.RevertDisks(ctx, r, []plugins.DiskSpec{r.disk}, names[i]))
		if !bytes.Equal(content(t, r.disk.Source), slices.Concat(contents[i], make([]byte, mib))) {
			t.Errorf("the volume differs from snapshot %d", i)
		}
	}
	if got, err := r.SnapshotNames(ctx, r.disk); err != nil || !slices.Equal(got, names) || len(list(t, r.pool, "snapshot")) != len(names) {
		t.Errorf("snapshots: %v, %v, and in ZFS %v; want %v", got, err, list(t, r.pool, "snapshot"), names)
	}
}

func origins(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	file := plugintest.QCOW2(4*mib, nil)
	image := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SHA256: fmt.Sprintf("%x", sha256.Sum256(file)),
		SizeBytes: int64(len(file))}
	_, err := r.ImportImage(ctx, r.pool, image, bytes.NewReader(file))
	must(t, err, r.DeleteVolume(ctx, r.pool, r.id))
	_, err = r.CreateVolume(ctx, r.pool, plugins.VolumeSpec{ID: r.id, Format: api.FormatRaw, Image: image.ID})
	must(t, err)
	r.scribble(mib, block)
	snapshot, want := r.take(), content(t, r.disk.Source)
	clone, err := r.CloneVolume(ctx, r.pool, r.id, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, Moment: snapshot})
	must(t, err)
	r.scribble(0, 2*mib)
	r.take()
	r.scribble(2*mib, 2*mib)
	must(t, r.DropDisk(ctx, r.disk, snapshot), r.DeleteVolume(ctx, r.pool, r.id), r.DeleteImage(ctx, r.pool, image.ID))
	if listed, err := r.List(ctx, r.pool); err != nil || len(listed) != 1 || !bytes.Equal(content(t, clone.Source), want) {
		t.Errorf("the clone changed, or is not alone: %v, %v", listed, err)
	}
	if status, err := r.Status(ctx, r.pool); err != nil || status.TotalBytes-status.FreeBytes > mib {
		t.Errorf("blocks that the clone does not share are still in use: %+v, %v", status, err)
	}
	must(t, r.DeleteVolume(ctx, r.pool, clone.ID))
	if left := zvols(t, r.pool); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func leftovers(t *testing.T) {
	r := newRig(t)
	root := r.pool.ZFS.Dataset
	volume := root + "/volume-" + r.id
	run(t, "zfs", "create", "-s", "-V", "1M", root+"/new-disk")
	run(t, "zfs", "snapshot", volume+"@base-daily")
	want := list(t, r.pool, "all")
	run(t, "zfs", "create", "-s", "-V", "1M", root+"/new-"+uuid.NewString())
	run(t, "zfs", "create", "-s", "-V", "1M", root+"/deleted-"+uuid.NewString())
	run(t, "zfs", "snapshot", volume+"@base-"+uuid.NewString())
	var got []string
	for attempt := 0; attempt < 10 && !slices.Equal(got, want); attempt++ { // Status skips what udev has open
		_, err := r.Status(t.Context(), r.pool)
		must(t, err)
		got = list(t, r.pool, "all")
	}
	if !slices.Equal(got, want) {
		t.Errorf("the dataset has %v, want %v", got, want)
	}
}

func inUse(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	snapshot := r.take()
	qemu := exec.CommandContext(ctx, "qemu-io", "--image-opts", r.disk.Source.ImageOptions())
	in, inErr := qemu.StdinPipe()
	out, outErr := qemu.StdoutPipe()
	must(t, inErr, outErr, qemu.Start())
	_, err := bufio.NewReader(out).ReadString('>') // its prompt
	must(t, err)
	_, err = r.GrowVolume(ctx, r.pool, r.id, 5*mib)
	must(t, err)
	if size := len(content(t, r.disk.Source)); size != 5*mib {
		t.Errorf("the open device has %d bytes", size)
	}
	wantCode(t, r.DeleteVolume(ctx, r.pool, r.id), api.CodeConflict)
	must(t, r.DropDisk(ctx, r.disk, snapshot), in.Close(), qemu.Wait(), r.DeleteVolume(ctx, r.pool, r.id))
}

func unusable(t *testing.T) {
	s, ctx, foreign := open(t), t.Context(), newPool(t)
	run(t, "zfs", "create", "-s", "-V", "1M", foreign.ZFS.Dataset+"/disk")
	for _, pool := range []plugins.PoolSpec{poolOn("absent"), poolOn("tank/absent"), poolOn(foreign.ZFS.Dataset + "/disk"), foreign} {
		_, err := s.Status(ctx, pool)
		wantCode(t, err, api.CodeUnavailable)
	}
	_, err := s.List(ctx, poolOn("absent/vms"))
	wantCode(t, err, api.CodeUnavailable)
	wantCode(t, s.DeleteVolume(ctx, poolOn("absent/vms"), uuid.NewString()), api.CodeUnavailable)
	if mode := run(t, "zfs", "get", "-H", "-o", "value", "volmode", foreign.ZFS.Dataset); strings.Contains(mode, "dev") {
		t.Error("the properties of another program's zvols were changed")
	}
}

func full(t *testing.T) {
	r := newRig(t)
	r.scribble(0, 4*mib)
	snapshot := r.take()
	r.scribble(0, 4*mib)
	run(t, "zfs", "set", "quota=9M", r.pool.ZFS.Dataset)
	err := r.ApplyDisk(t.Context(), r.disk, snapshot)
	if err != nil { // ZFS enforces a quota late, so a small copy may fit
		wantCode(t, err, api.CodeLimit)
	}
	t.Logf("with a quota: %v", err)
	run(t, "zfs", "set", "quota=none", r.pool.ZFS.Dataset)
	must(t, r.ApplyDisk(t.Context(), r.disk, snapshot))
	if !bytes.Equal(content(t, r.disk.Source), content(t, at(r.disk.Source, snapshot))) {
		t.Error("the volume differs from the snapshot")
	}
}
