//go:build e2e

package faultfs_test

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/faultfs"
)

// put writes a file, and syncs it if told to.
func put(t *testing.T, name string, content []byte, sync bool) error {
	t.Helper()
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(content)
	if err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func want(t *testing.T, name string, content []byte) {
	t.Helper()
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%s has %.40q (%v), want %.40q", filepath.Base(name), got, err, content)
	}
}

// What was synced survives a loss of power, whatever was done to the file or its name
// since; what was not is gone, at least in part.
func TestWhatIsNotSyncedIsGone(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		d := faultfs.Mount(t, dir)
		in := func(name string) string { return filepath.Join(dir, name) }
		old, other := bytes.Repeat([]byte("a"), 64<<10), bytes.Repeat([]byte("b"), 64<<10)
		for _, name := range []string{"kept", "changed", "removed", "renamed"} {
			if err := put(t, in(name), old, true); err != nil {
				t.Fatal(err)
			}
		}
		err := errors.Join(put(t, in("changed"), other, false), put(t, in("new"), old, false), os.Remove(in("removed")), os.Rename(in("renamed"), in("moved")))
		if err != nil {
			t.Fatal(err)
		}
		want(t, in("changed"), other)
		if undone := d.PowerLoss(1); undone == 0 {
			t.Error("nothing was lost")
		}
		for _, name := range []string{"kept", "removed", "renamed"} {
			want(t, in(name), old)
		}
		if got, err := os.ReadFile(in("changed")); err != nil || bytes.Equal(got, other) || bytes.Equal(got, old) || len(got) != len(old) {
			t.Errorf("a write that was not synced is not torn: %d bytes, %v", len(got), err)
		}
		for _, name := range []string{"new", "moved"} {
			if _, err := os.Stat(in(name)); !os.IsNotExist(err) {
				t.Errorf("%s is there: %v", name, err)
			}
		}
	})
}

// A sync that failed is not made good by the next one; one that lied is as none.
func TestSyncsFailAndLie(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		d := faultfs.Mount(t, dir)
		name, content := filepath.Join(dir, "file"), bytes.Repeat([]byte("x"), 64<<10)
		for what, fault := range map[string]func(){"fails": func() { d.FailSync("file") }, "lies": d.Lie} {
			if err := put(t, name, make([]byte, len(content)), true); err != nil {
				t.Fatal(err)
			}
			fault()
			if err := put(t, name, content, true); (err == nil) != (what == "lies") {
				t.Errorf("a sync that %s: %v", what, err)
			}
			if err := put(t, filepath.Join(dir, "other"), nil, true); err != nil {
				t.Errorf("the sync after one that %s: %v", what, err)
			}
			d.PowerLoss(1)
			if got, err := os.ReadFile(name); err != nil || bytes.Equal(got, content) {
				t.Errorf("after a sync that %s everything is there: %v", what, err)
			}
			d.Heal()
		}
		d.Fill()
		if err := put(t, name, content, false); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("a full disk says %v", err)
		}
	})
}

// Hypervisors pass the kernel's cache by, and know nothing of what the disk below wants of their
// memory.
func TestTheCacheMayBePassedBy(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		faultfs.Mount(t, dir)
		name, content := filepath.Join(dir, "file"), bytes.Repeat([]byte("x"), 1000)
		for _, flags := range []int{os.O_CREATE, 0} {
			f, err := os.OpenFile(name, os.O_RDWR|syscall.O_DIRECT|flags, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(content, 0); err != nil {
				t.Error(err)
			}
			if err := f.Close(); err != nil {
				t.Error(err)
			}
			want(t, name, content)
		}
	})
}

// What fails once works the next time, and what is there can be read while nothing can be
// written.
func TestWritesFailOnceOrAltogether(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		d := faultfs.Mount(t, dir)
		name, content := filepath.Join(dir, "file"), []byte("content")
		rename := func() error { return os.Rename(name, name+".old") }
		for what, call := range map[string]func() error{
			"a write":  func() error { return put(t, name, content, false) },
			"a rename": func() error { return errors.Join(put(t, name, content, true), rename()) },
		} {
			d.FailWrite("another")
			d.FailRename("another")
			if err := call(); err != nil {
				t.Errorf("%s of another file: %v", what, err)
			}
			if d.FailRename("old"); what == "a write" {
				d.FailWrite("file")
			}
			if err := call(); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s that is to fail: %v", what, err)
			}
			if err := call(); err != nil {
				t.Errorf("%s after one that failed: %v", what, err)
			}
			d.Heal()
		}
		if err := put(t, name, content, true); err != nil {
			t.Fatal(err)
		}
		open, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer open.Close()
		d.Protect()
		_, written := open.Write(content)
		_, made := os.Create(name + ".new")
		for what, err := range map[string]error{
			"write": written, "sync": open.Sync(), "create": made, "rename": rename(), "remove": os.Remove(name), "truncate": os.Truncate(name, 0), "mkdir": os.Mkdir(name+".dir", 0o700),
		} {
			if !errors.Is(err, syscall.EROFS) {
				t.Errorf("%s while nothing can be written: %v", what, err)
			}
		}
		want(t, name, content)
	})
}

// A program listens on a socket in the file system, again and again; a loss of power
// brings a former one back at most.
func TestSocketsAreNames(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		d := faultfs.Mount(t, dir)
		name := filepath.Join(dir, "socket")
		for range 3 {
			if err := os.Remove(name); err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
			l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
			if err != nil {
				t.Fatal(err)
			}
			l.SetUnlinkOnClose(false)
			c, err := net.Dial("unix", name)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(c.Close(), l.Close()); err != nil {
				t.Fatal(err)
			}
		}
		d.PowerLoss(1)
		if _, err := os.Lstat(name); !os.IsNotExist(err) {
			t.Errorf("a socket that no sync has covered is there: %v", err)
		}
	})
}

// A file system can be made as a loss of power would have left it at any moment.
func TestARecordHasEveryMoment(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		d := faultfs.Mount(t, filepath.Join(t.TempDir(), "disk"))
		d.Record()
		name, old, other := filepath.Join(d.Dir(), "dir", "file"), bytes.Repeat([]byte("a"), 64<<10), bytes.Repeat([]byte("b"), 64<<10)
		err := errors.Join(os.Mkdir(filepath.Dir(name), 0o700), put(t, name+".new", old, true), os.Rename(name+".new", name))
		renamed := len(d.Recorded())
		if err := errors.Join(err, put(t, name, other, false)); err != nil {
			t.Fatal(err)
		}
		record := d.Recorded()
		image := func(steps int, loss faultfs.Loss) string {
			dir := t.TempDir()
			if err := record.Image(dir, steps, loss, 1); err != nil {
				t.Fatal(err)
			}
			return filepath.Join(dir, "dir", "file")
		}
		want(t, image(renamed, faultfs.LossNone), old)
		want(t, image(renamed, faultfs.LossAll)+".new", old)
		want(t, image(len(record), faultfs.LossNone), other)
		want(t, image(len(record), faultfs.LossAll)+".new", old)
		torn := image(len(record), faultfs.LossSome)
		got, err := os.ReadFile(torn)
		if os.IsNotExist(err) { // its name was lost as well
			got, err = os.ReadFile(torn + ".new")
		}
		if err != nil || len(got) != len(old) || bytes.Equal(got, old) || bytes.Equal(got, other) {
			t.Errorf("a write that was not synced is not torn: %d bytes, %v", len(got), err)
		}
	})
}

// TestAFileGetsAnotherName: a directory of volumes gives a file its name once it is whole.
func TestAFileGetsAnotherName(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		faultfs.Mount(t, dir)
		temporary, name := filepath.Join(dir, "temporary"), filepath.Join(dir, "name")
		err := errors.Join(os.WriteFile(temporary, []byte("whole"), 0o600), os.Link(temporary, name), os.Remove(temporary))
		if raw, failed := os.ReadFile(name); err != nil || failed != nil || string(raw) != "whole" {
			t.Errorf("got %q, %v, %v", raw, err, failed)
		}
	})
}

// A sync takes as long as it was told to.
func TestSlowSyncsTakeTheirTime(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "disk")
		d := faultfs.Mount(t, dir)
		const slow = 50 * time.Millisecond
		d.Slow(slow)
		began := time.Now()
		if err := put(t, filepath.Join(dir, "file"), []byte("x"), true); err != nil || time.Since(began) < slow {
			t.Errorf("it took %v: %v", time.Since(began), err)
		}
	})
}

// A program that a test starts cannot keep the file system alive when the test has ended.
func TestProgramsInheritNoFileSystem(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		d := faultfs.Mount(t, filepath.Join(t.TempDir(), "disk"))
		d.PowerLoss(1) // which mounts it again
		out, err := exec.Command("ls", "-l", "/proc/self/fd").CombinedOutput()
		if err != nil || bytes.Contains(out, []byte("fuse")) {
			t.Errorf("%v\n%s", err, out)
		}
	})
}
