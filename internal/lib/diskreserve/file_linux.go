package diskreserve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// File is the path of a file that holds a reserve. Its blocks are allocated, and never written.
type File string

// Usage implements Disk.
func (f File) Usage() (Usage, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(string(f)), &stat); err != nil {
		return Usage{}, fmt.Errorf("measure the file system of %s: %w", f, err)
	}
	u := Usage{TotalBytes: int64(stat.Blocks) * stat.Bsize, FreeBytes: int64(stat.Bavail) * stat.Bsize,
		NoInodes: stat.Files > 0 && stat.Ffree == 0}
	info, err := os.Stat(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return u, nil
	}
	if err != nil {
		return Usage{}, err
	}
	u.ReservedBytes = info.Size()
	return u, nil
}

// Resize implements Disk.
func (f File) Resize(bytes int64) error {
	file, err := os.OpenFile(string(f), os.O_CREATE|os.O_WRONLY|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it has no content to lose
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if bytes <= info.Size() {
		return file.Truncate(bytes)
	}
	if err := unix.Fallocate(int(file.Fd()), 0, 0, bytes); err != nil {
		// A partial allocation would keep the last free blocks.
		return errors.Join(fmt.Errorf("allocate %s: %w", f, err), file.Truncate(info.Size()))
	}
	return nil
}
