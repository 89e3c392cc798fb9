package writeback

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// exempt reports whether a file is on a file server. The log is never there, and each flush would cost a round trip.
func exempt(file *os.File) bool {
	var stat unix.Statfs_t
	return unix.Fstatfs(int(file.Fd()), &stat) == nil && Remote(&stat)
}

// Remote reports whether a file system is on a file server.
func Remote(stat *unix.Statfs_t) bool {
	switch uint32(stat.Type) {
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC:
		return true
	}
	return false
}

func setDirect(file *os.File, direct bool) error {
	flags := 0
	if direct {
		flags = unix.O_DIRECT
	}
	_, err := unix.FcntlInt(file.Fd(), unix.F_SETFL, flags)
	return err
}

func startWriting(file *os.File) {
	_ = unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint; the flush reports errors
}

// CacheMode is the argument of -t with which qemu-img leaves no unflushed data in a file. The file need not exist yet.
// qemu-img ignores a failure of its last flush, and hides it from the caller's own. So it flushes either each write, or nothing.
func CacheMode(path string) string {
	var stat unix.Statfs_t
	if unix.Statfs(filepath.Dir(path), &stat) == nil && Remote(&stat) {
		return "unsafe"
	}
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
		defer func() { _ = os.Remove(path) }() // even a refused open creates it
	}
	file, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE|unix.O_DIRECT, 0o600) // #nosec G304 -- the caller's own volume
	if err != nil {
		return "writethrough"
	}
	_ = file.Close() // it was not written
	return "directsync"
}
