package plugintest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/sparse"
	"github.com/debvisor/debvisor/plugins"
)

const (
	patternBytes = api.MiB
	thinBytesMax = 16 * api.MiB // that a large volume may use or send, for at most five patterns
)

// LargeVolumeRig is a storage for LargeVolume.
type LargeVolumeRig struct {
	Kind      PoolKind
	Store     VolumeStore
	Format    string        // empty: qcow2
	SizeBytes int64         // 0: 2 TiB
	Files     TemplateStore // of directory pools, for the template; nil: none is created

	// Take and Apply create a snapshot and roll back to it. nil: Store does, if it implements plugins.DiskSnapshots.
	Take, Apply func(t testing.TB, s plugins.Source, name string)
	// Write fills each range with its byte, and discards it for 0. Check fails unless the ranges hold those bytes. nil: qemu-io does.
	Write, Check func(t testing.TB, s plugins.Source, ranges map[plugins.Range]byte)
	// Attach makes a volume available to qemu-io. nil: it always is.
	Attach func(t testing.TB, s plugins.Source)
}

// largeVolume is a volume, and the bytes that it must hold.
type largeVolume struct {
	LargeVolumeRig
	pool      plugins.PoolSpec
	volume    plugins.Stored
	now       map[plugins.Range]byte
	snapshots map[string]map[plugins.Range]byte
	first     string // of the snapshots
}

// LargeVolume takes a sparse volume through every operation of its storage. The volume has data at its start, across 4 GiB and at
// its end. The space that it uses and the bytes that it sends must follow that data.
func LargeVolume(t *testing.T, rig LargeVolumeRig) {
	l := &largeVolume{LargeVolumeRig: rig.withDefaults(), pool: rig.Kind.New(t)}
	l.now = map[plugins.Range]byte{}
	l.snapshots = map[string]map[plugins.Range]byte{}
	l.volume = create(t, l.Store, l.pool, l.Format, l.SizeBytes)
	across := min(4*api.GiB, l.SizeBytes/2) - patternBytes/2
	middle := l.SizeBytes / 4 * 3
	last := l.SizeBytes - patternBytes
	l.write(t, map[int64]byte{0: 1, across: 2, across + patternBytes: 0, middle: 0, middle + 8*patternBytes: 3, last: 4})
	l.first = l.snapshot(t)
	l.write(t, map[int64]byte{middle: 5, middle + 8*patternBytes: 0, last: 6})
	t.Run("Discard", func(t *testing.T) { l.expect(t, l.current(t, l.volume.ID), l.now) })
	if store, ok := l.Store.(plugins.SnapshotDiffs); ok {
		t.Run("Diff", func(t *testing.T) { l.diff(t, store) })
	}
	t.Run("Clone", l.cloned)
	t.Run("Move", func(t *testing.T) { l.expect(t, l.copyTo(t, l.Kind.New(t), l.volume, ""), l.now) })
	if store, ok := l.Store.(plugins.Transfers); ok {
		t.Run("Transfer", func(t *testing.T) { l.transfer(t, store) })
	}
	if l.Files != nil {
		t.Run("Template", l.template)
	}
	if l.Apply != nil {
		t.Run("Rollback", l.rollBack)
	}
	t.Run("Growth", l.grow)
}

func (r LargeVolumeRig) withDefaults() LargeVolumeRig {
	r.Format = cmp.Or(r.Format, api.FormatQCOW2)
	r.SizeBytes = cmp.Or(r.SizeBytes, 2*api.TiB)
	if store, ok := r.Store.(plugins.DiskSnapshots); ok && r.Take == nil {
		r.Take = func(t testing.TB, s plugins.Source, name string) {
			mustAct(t, store.TakeDisk(t.Context(), plugins.DiskSpec{Source: s}, name))
		}
		r.Apply = func(t testing.TB, s plugins.Source, name string) {
			mustAct(t, store.ApplyDisk(t.Context(), plugins.DiskSpec{Source: s}, name))
		}
	}
	if r.Write == nil {
		r.Write = r.patternCommand("write")
		r.Check = r.patternCommand("read")
	}
	return r
}

// patternCommand runs a command of qemu-io on each range.
func (r LargeVolumeRig) patternCommand(verb string) func(testing.TB, plugins.Source, map[plugins.Range]byte) {
	return func(t testing.TB, s plugins.Source, ranges map[plugins.Range]byte) {
		t.Helper()
		if r.Attach != nil {
			r.Attach(t, s)
		}
		args := []string{"--discard=unmap", "--image-opts", s.ImageOptions()}
		for at, value := range ranges {
			command := fmt.Sprintf("%s -P %d", verb, value)
			if verb == "write" && value == 0 {
				command = "discard"
			}
			args = append(args, "-c", fmt.Sprintf("%s -q %d %d", command, at.Offset, at.Length))
		}
		runProgram(t, "qemu-io", args...)
	}
}

func (l *largeVolume) write(t *testing.T, patterns map[int64]byte) {
	ranges := map[plugins.Range]byte{}
	for offset, value := range patterns {
		ranges[plugins.Range{Offset: offset, Length: patternBytes}] = value
	}
	l.Write(t, l.volume.Source, ranges)
	maps.Copy(l.now, ranges)
}

// snapshot returns the name of a new snapshot, or nothing if the volume can have none.
func (l *largeVolume) snapshot(t *testing.T) string {
	if l.Take == nil {
		return ""
	}
	name := uuid.NewString()
	l.Take(t, l.volume.Source, name)
	l.snapshots[name] = maps.Clone(l.now)
	return name
}

func (l *largeVolume) expect(t *testing.T, v plugins.Stored, want map[plugins.Range]byte) {
	t.Helper()
	l.Check(t, v.Source, want)
	usedMax := int64(thinBytesMax)
	if l.Kind.Devices {
		usedMax += v.SizeBytes / 10000 // LVM rounds up to 0.01 %
	}
	if v.SizeBytes != l.SizeBytes || v.UsedBytes > usedMax && !l.Kind.Thick {
		t.Errorf("the volume uses %d of %d bytes, want at most %d of %d", v.UsedBytes, v.SizeBytes, usedMax, l.SizeBytes)
	}
}

// current returns a volume with the space that it uses now.
func (l *largeVolume) current(t *testing.T, id string) plugins.Stored {
	v, err := l.Store.CreateVolume(t.Context(), l.pool, plugins.VolumeSpec{ID: id, Format: l.Format, SizeBytes: l.SizeBytes})
	mustAct(t, err)
	return v
}

func (l *largeVolume) diff(t *testing.T, store plugins.SnapshotDiffs) {
	second := l.snapshot(t)
	var changed, written sparse.Ranges
	if writes, ok := store.(plugins.SnapshotWrites); ok { // it reports holes as changed
		mustAct(t, writes.DiffWrites(t.Context(), diskOf(l.volume), l.first, second, changed.Add, written.Add))
	} else {
		mustAct(t, store.DiffDisk(t.Context(), diskOf(l.volume), l.first, second, changed.Add))
		written = changed
	}
	for r, value := range l.now {
		covers := func(c plugins.Range) bool { return c.Offset <= r.Offset && c.Offset+c.Length >= r.Offset+r.Length }
		if value != l.snapshots[l.first][r] && !slices.ContainsFunc(changed.List(), covers) {
			t.Errorf("the changes %v miss %v", changed.List(), r)
		}
	}
	if written.Bytes() > thinBytesMax {
		t.Errorf("the ranges %v changed, want at most %d bytes", written.List(), thinBytesMax)
	}
}

func (l *largeVolume) copyTo(t *testing.T, pool plugins.PoolSpec, from plugins.Stored, snapshot string) plugins.Stored {
	t.Helper()
	spec := plugins.VolumeSpec{ID: uuid.NewString(), Format: l.Format, Moment: snapshot}
	made, err := sparse.CopyVolume(t.Context(), l.Store, l.Store, pool, spec, from, nil)
	mustAct(t, err)
	return made
}

func (l *largeVolume) cloned(t *testing.T) {
	want := l.now
	if l.first != "" {
		want = l.snapshots[l.first]
	}
	full := l.copyTo(t, l.pool, l.volume, l.first)
	l.expect(t, full, want)
	if l.Format == api.FormatQCOW2 {
		l.expect(t, clone(t, l.Store, l.pool, full.ID, 0), want)
	}
}

func (l *largeVolume) transfer(t *testing.T, store plugins.Transfers) {
	sent := Send(t, store, l.pool, l.volume.ID, false)
	if int64(len(sent)) > thinBytesMax {
		t.Errorf("%d bytes were sent, want at most %d", len(sent), thinBytesMax)
	}
	to := create(t, l.Store, l.pool, l.Format, l.SizeBytes)
	mustAct(t, store.ReceiveVolume(t.Context(), l.pool, to.ID, bytes.NewReader(sent)))
	l.expect(t, l.current(t, to.ID), l.now)
	for name, want := range l.snapshots {
		l.Apply(t, to.Source, name)
		l.Check(t, to.Source, want)
	}
}

// template creates the image that an export downloads, imports that file, and creates a volume from it.
func (l *largeVolume) template(t *testing.T) {
	into := l.pool
	of := plugins.VolumeAt{ID: l.volume.ID}
	if l.Kind.Devices {
		into = newPool(t)
		of.In = &l.volume
	}
	made, err := sparse.MakeImage(t.Context(), l.Store, l.Files, into, of, uuid.NewString(), func(int) {})
	mustAct(t, err)
	if made.FileBytes > thinBytesMax {
		t.Fatalf("the image has %d bytes, want at most %d", made.FileBytes, thinBytesMax)
	}
	file, err := l.Files.OpenImage(t.Context(), into, made.ID)
	mustAct(t, err)
	image := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SHA256: made.SHA256, SizeBytes: made.FileBytes}
	_, err = l.Store.ImportImage(t.Context(), l.pool, image, file)
	mustAct(t, err, file.Close())
	v, err := l.Store.CreateVolume(t.Context(), l.pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: l.Format, Image: image.ID})
	mustAct(t, err)
	l.expect(t, v, l.now)
}

func (l *largeVolume) rollBack(t *testing.T) {
	l.Apply(t, l.volume.Source, l.first)
	l.now = l.snapshots[l.first]
	l.expect(t, l.current(t, l.volume.ID), l.now)
}

func (l *largeVolume) grow(t *testing.T) {
	l.now[plugins.Range{Offset: l.SizeBytes, Length: patternBytes}] = 0
	l.SizeBytes += l.SizeBytes / 2
	grown, err := l.Store.GrowVolume(t.Context(), l.pool, l.volume.ID, l.SizeBytes)
	mustAct(t, err)
	l.write(t, map[int64]byte{l.SizeBytes - patternBytes: 7})
	l.expect(t, grown, l.now)
}
