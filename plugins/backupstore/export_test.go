package backupstore

import (
	"io/fs"
	"path/filepath"

	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

// OnDiskOf makes a directory store see a file system of that size, which holds nothing else.
func OnDiskOf(b Backend, totalBytes int64) {
	d := b.(*directory)
	d.measure = func(string) diskreserve.Usage {
		usage := diskreserve.Usage{TotalBytes: totalBytes, FreeBytes: totalBytes}
		_ = filepath.Walk(d.root, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				usage.FreeBytes -= info.Size()
			}
			return nil
		})
		return usage
	}
}
