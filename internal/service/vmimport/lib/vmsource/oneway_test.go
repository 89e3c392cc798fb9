package vmsource_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"testing/iotest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// copyOneWay copies a stream into a disk, and keeps the checkpoint up to date.
func copyOneWay(t *testing.T, stream io.Reader, disk []byte, at *vmsource.Checkpoint) error {
	s, err := bare(t, vmsource.MapFS{"a": vmsource.OneWay{Stream: stream, DiskBytes: int64(len(disk))}}, "a", "")()
	must(t, err)
	return s.Copy(t.Context(), vmsource.Transfer{Resume: *at,
		Write: func(_ string, offset int64, p []byte) error {
			copy(disk[offset:][:len(p)], p)
			return nil
		},
		Progress: func(reached vmsource.Checkpoint) error {
			*at = reached
			return nil
		}})
}

func TestAStreamIsCompleteOnlyAfterItsFooterAndItsEnd(t *testing.T) {
	want := pattern(2 << 20)
	stream := streamVMDK(uint64(len(want)), want)
	got := make([]byte, len(want))
	var at vmsource.Checkpoint
	for _, length := range []int{0, 1024, len(stream) / 2, len(stream) - 3*512} {
		if err := copyOneWay(t, bytes.NewReader(stream[:length]), got, &at); api.CodeOf(err) != api.CodeUnavailable {
			t.Fatalf("a stream that was cut after %d bytes: %v", length, err)
		}
	}
	failing := iotest.ErrReader(os.ErrClosed)
	if err := copyOneWay(t, io.MultiReader(bytes.NewReader(stream), failing), got, &at); !errors.Is(err, os.ErrClosed) {
		t.Fatalf("a stream that fails at its end: %v", err)
	}
	refused(t, copyOneWay(t, bytes.NewReader(stream), got[:1<<20], &at), "the source states")
	must(t, copyOneWay(t, iotest.HalfReader(bytes.NewReader(stream)), got, &at))
	must(t, copyOneWay(t, failing, got, &at))
	if !bytes.Equal(got, want) {
		t.Error("the disk differs from its source")
	}
}

func FuzzOneWay(f *testing.F) {
	f.Add(streamVMDK(1<<20, bytes.Repeat([]byte{1}, cluster)))
	f.Fuzz(func(t *testing.T, stream []byte) {
		if err := copyOneWay(t, bytes.NewReader(stream), make([]byte, 1<<20), &vmsource.Checkpoint{}); api.CodeOf(err) == api.CodeInternal {
			t.Fatal(err)
		}
	})
}
