package localfs

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// changeTime also moves when a tool puts the modification time back.
func changeTime(info os.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Ctim.Nano() }

// nextData takes the rest of the file for data if its holes are unknown.
func nextData(f *os.File, offset, size int64) (start, end int64) {
	start, err := f.Seek(offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return size, size
	}
	if err == nil {
		end, err = f.Seek(start, unix.SEEK_HOLE)
	}
	if err != nil || start < offset || end <= start {
		return min(offset, size), size
	}
	return min(start, size), min(end, size)
}
