package libvirt

import (
	"fmt"
	"regexp"

	"github.com/debvisor/debvisor/plugins"
)

// lockRefusal matches the errors of raw_check_lock_bytes in QEMU's block/file-posix.c.
var lockRefusal = regexp.MustCompile(`Failed to get (shared )?"[a-z ]+" lock(\s|$)`)

// markLocked wraps plugins.ErrDiskLocked if QEMU has refused to open a disk that someone else holds.
func markLocked(err error) error {
	if err != nil && lockRefusal.MatchString(err.Error()) { // foreign text: QEMU
		return fmt.Errorf("%w: %w", plugins.ErrDiskLocked, err)
	}
	return err
}
