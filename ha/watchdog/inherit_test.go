package watchdog

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAnOpenDeviceIsKnownByItsNumber(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "watchdog0")
	if err := unix.Mknod(path, unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))); err != nil {
		t.Skip("cannot create a device:", err)
	}
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if got := deviceName(fd); got != "null" {
		t.Errorf("got %q, want the null device", got)
	}
}
