package writeback_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/internal/lib/writeback"
)

const mib = 1 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheWindowFollowsTheSpeedOfTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pacer writeback.Pacer
		var unflushed, window int
		for _, disk := range []struct{ mibPerSecond, window int }{{50, 10}, {2000, 32}, {5, 4}} {
			for range 200 {
				unflushed++
				must(t, pacer.Wrote(mib, func() error {
					<-time.After(time.Second * time.Duration(unflushed) / time.Duration(disk.mibPerSecond))
					window = unflushed
					unflushed = 0
					return nil
				}))
			}
			if window != disk.window {
				t.Errorf("%+v: the window has %d MiB", disk, window)
			}
		}
	})
}

func TestACopyYieldsToALateWriteForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waits := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			must(t, new(writeback.Pacer).Wrote(4*mib, func() error { return nil }))
			if got := time.Since(began); got != want {
				t.Errorf("the copy waited %v, want %v", got, want)
			}
		}
		done := writeback.Urgent()
		waits(0)
		<-time.After(time.Second)
		waits(time.Second)
		done()
		waits(0)
	})
}

func TestAFailedFlushIsNotForgotten(t *testing.T) {
	var pacer writeback.Pacer
	for _, result := range []error{io.ErrShortWrite, nil} {
		if err := pacer.Wrote(32*mib, func() error { return result }); !errors.Is(err, io.ErrShortWrite) {
			t.Errorf("got %v", err)
		}
	}
}

func TestFilesKeepTheirContent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk")
	writeback.CacheMode(path)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	must(t, err)
	want := bytes.Repeat([]byte(rand.Text()), mib/4)
	w := writeback.NewWriter(file)
	n, err := w.Write(want[:5*mib+1])
	must(t, err)
	_, err = w.WriteAt(want[n:], int64(n))
	must(t, err)
	must(t, file.Close())
	writeback.CacheMode(path)
	got, err := os.ReadFile(path)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Error("the content differs")
	}
}

func TestAFileWithoutDirectIOIsWrittenThrough(t *testing.T) {
	if got := writeback.CacheMode("/proc/self/status"); got != "writethrough" {
		t.Errorf("got %s", got)
	}
}

func TestOnlyAJobThatUsesItsSpeedGetsMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := []int64{32, 64, 128, 128, 128}
		var got []int64
		var written int64
		err := writeback.Throttle(t.Context(), t.TempDir(), func() int64 { return written }, func(speed int64) error {
			written += 10 * mib
			got = append(got, speed/mib)
			if len(got) == len(want) {
				return io.EOF
			}
			return nil
		})
		if !errors.Is(err, io.EOF) || !slices.Equal(got, want) {
			t.Errorf("got %v and %v, want %v", got, err, want)
		}
	})
}

func TestUncachedFilesAreComplete(t *testing.T) {
	t.Parallel()
	content := make([]byte, 9<<20)
	_, _ = rand.Read(content) // it cannot fail
	for _, want := range [][]byte{content, content[:5<<20+17], content[1:], content[:100], nil} {
		file, err := os.Create(filepath.Join(t.TempDir(), "file"))
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(writeback.NewWriter(file).WriteUncached(want), file.Close())
		if got, _ := os.ReadFile(file.Name()); err != nil || !bytes.Equal(got, want) {
			t.Errorf("wrote %d bytes, and read %d: %v", len(want), len(got), err)
		}
	}
}

func TestUncachedReadsAreRightOrLeftToTheCaller(t *testing.T) {
	t.Parallel()
	content := make([]byte, 3*mib+17)
	_, _ = rand.Read(content) // it cannot fail
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, content, 0o600))
	file, err := os.Open(path)
	must(t, err)
	defer func() { must(t, file.Close()) }()
	for _, r := range [][2]int64{{0, mib}, {4097, 2*mib + 1}, {mib + 5, 2*mib + 12}} {
		if got := writeback.ReadUncached(file, r[0], r[1]); got != nil && !bytes.Equal(got, content[r[0]:][:r[1]]) {
			t.Errorf("%v: got other bytes", r)
		}
	}
	if writeback.ReadUncached(file, 2*mib, 2*mib) != nil {
		t.Error("got bytes from beyond the end")
	}
	_, err = file.ReadAt(make([]byte, 3), 1)
	must(t, err)
}
