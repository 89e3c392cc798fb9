package libvirt

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/internal/lib/lazy"
	"github.com/debvisor/debvisor/plugins"
)

// lockRefusal matches the errors of raw_check_lock_bytes in QEMU's block/file-posix.c.
var lockRefusal = lazy.Regexp(`Failed to get (shared )?"[a-z ]+" lock(\s|$)`)

// markLocked wraps plugins.ErrDiskLocked if QEMU has refused to open a disk that someone else holds.
func markLocked(err error) error {
	if err != nil && lockRefusal().MatchString(err.Error()) { // foreign text: QEMU
		return fmt.Errorf("%w: %w", plugins.ErrDiskLocked, err)
	}
	return err
}

// DiskLocked reports whether another process holds a disk that the guest would write to. It blocks while the disk's server does.
func (h *Hypervisor) DiskLocked(spec plugins.DomainSpec) bool {
	return slices.ContainsFunc(spec.Disks, func(d plugins.DiskSpec) bool { return d.Source.Image() && !d.ReadOnly && held(d.Source.Path) })
}

// held tests the bytes that QEMU locks when it writes to a file, and when it forbids others to.
func held(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false // the start says why
	}
	defer func() { _ = file.Close() }()
	return slices.ContainsFunc([]int64{101, 201}, func(offset int64) bool {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: offset, Len: 1}
		return unix.FcntlFlock(file.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
	})
}
