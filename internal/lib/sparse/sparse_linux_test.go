package sparse_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/sparse"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
)

const sizeBytes = 2 * api.TiB

// mapped is a storage whose volumes have data in these ranges.
type mapped []plugins.Range

func (m mapped) OpenSparse(_ context.Context, volume plugins.Source, _ string) (sparse.Device, error) {
	f, err := os.Open(volume.Path)
	return sparse.Device{File: f, SizeBytes: sizeBytes, Data: m}, err
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	must(t, f.Truncate(sizeBytes))
	return f
}

// The source also has bytes outside its ranges, which arrive only if they are read.
func TestOnlyTheMappedRangesAreRead(t *testing.T) {
	const block = 64 << 10
	want := map[int64]byte{0: 1, block: 0, 2 * block: 1, 3 * block: 0, 4 * block: 1, 4*api.GiB - block: 1, 4 * api.GiB: 1, api.TiB: 0,
		sizeBytes - block: 1}
	source := create(t)
	var data sparse.Ranges
	for at, value := range want {
		_, err := source.WriteAt(bytes.Repeat([]byte{1}, block), at)
		must(t, err)
		if value != 0 {
			data.Add(plugins.Range{Offset: at, Length: block})
		}
	}
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Skip("requires qemu-img")
	}
	made, err := sparse.CopyVolume(t.Context(), mapped(data.List()), files, plugins.PoolSpec{Path: t.TempDir()},
		plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, Moment: uuid.NewString()},
		plugins.Stored{SizeBytes: sizeBytes, Source: plugins.Source{Path: source.Name()}}, nil)
	must(t, err)
	copied, err := os.Open(made.Source.Path)
	must(t, err)
	defer func() { must(t, copied.Close()) }()

	var sent bytes.Buffer
	received := create(t)
	must(t, plugins.WriteRanges(t.Context(), &sent, source, received, sizeBytes, data.List(), func(int64) {}))
	must(t, plugins.ReadExtents(t.Context(), &sent, received, sizeBytes))

	for name, f := range map[string]*os.File{"copy": copied, "transfer": received} {
		for at, value := range want {
			got := make([]byte, block)
			_, err := f.ReadAt(got, at)
			if err != nil || bytes.Count(got, []byte{value}) != block {
				t.Errorf("the %s lacks the bytes %d at %d: %v", name, value, at, err)
			}
		}
	}
}

func TestTooManyRangesLoseOnlyTheirSmallGaps(t *testing.T) {
	const count = 1 << 20
	var ranges sparse.Ranges
	for i := range int64(count) {
		ranges.Add(plugins.Range{Offset: i * 1024, Length: 512})
	}
	ranges.Add(plugins.Range{Offset: api.TiB, Length: 512})
	ranges.Add(plugins.Range{Offset: 1, Length: 1})
	want := []plugins.Range{{Length: count*1024 - 512}, {Offset: api.TiB, Length: 512}}
	if got := ranges.List(); !slices.Equal(got, want) {
		t.Errorf("got %d ranges, beginning with %v; want %v", len(got), got[0], want)
	}
}
