package plugins_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// sparse makes a file of that size with texts at some offsets.
func sparse(t testing.TB, size int64, texts map[int64]string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	for at, text := range texts {
		_, failed := f.WriteAt([]byte(text), at)
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, f.Truncate(size)); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestOnlyWhatDiffersIsSent(t *testing.T) {
	t.Parallel()
	const size = 8*api.MiB + 7
	now := sparse(t, size, map[int64]string{5: "same", 3*api.MiB - 2: "across", size - 3: "end"})
	for name, had := range map[string]map[int64]string{"nothing": nil, "a former state": {5: "same", api.MiB: "gone"}} {
		var before *os.File
		if had != nil {
			before = sparse(t, 2*api.MiB, had)
		}
		var sent bytes.Buffer
		var done int64
		if err := plugins.WriteExtents(t.Context(), &sent, now, before, size, func(n int64) { done += n }); err != nil || done != size || sent.Len() > 200<<10 {
			t.Fatalf("onto %s: %v, %d bytes done and %d sent", name, err, done, sent.Len())
		}
		to := sparse(t, size, had)
		err := plugins.ReadExtents(t.Context(), &sent, to, size)
		got, _ := os.ReadFile(to.Name())
		if want, _ := os.ReadFile(now.Name()); err != nil || len(got) == 0 || !bytes.Equal(got, want) {
			t.Errorf("onto %s: another file has arrived: %v", name, err)
		}
	}
}

// within panics at a write that leaves it.
type within []byte

func (w within) WriteAt(p []byte, at int64) (int, error) {
	return copy(w[at:at+int64(len(p))], p), nil
}

// FuzzExtents: whatever another node sends is written within the volume, or not at all.
func FuzzExtents(f *testing.F) {
	for _, at := range []string{"\x00\x00\x00\x00\x00\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00\xff", "\x7f\xff\xff\xff\xff\xff\xff\xff", "\xff\xff\xff\xff\xff\xff\xff\xff"} {
		f.Add([]byte("\x00\x00\x00\x02{}" + at + "\x00\x00\x00\x02ab"))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		r := bytes.NewReader(sent)
		if plugins.ReadManifest(r, &map[string]int{}) == nil {
			_ = plugins.ReadExtents(t.Context(), r, make(within, 256), 256)
		}
	})
}
