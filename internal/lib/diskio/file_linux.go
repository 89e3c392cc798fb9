package diskio

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/qcow2header"
	"github.com/debvisor/debvisor/plugins"
)

// Sizes of qcow2's metadata cache (docs/qcow2-cache.txt of QEMU).
const (
	l2CacheDefault   = 32 * api.MiB
	l2CacheMax       = 512 * api.MiB
	l2CachePartial   = 128 * api.MiB // if the tables do not fit
	refcountClusters = 4
)

// FileSystem returns the type of the file system that holds a source, or zero.
func FileSystem(source plugins.Source) uint32 {
	var stat syscall.Statfs_t
	if !source.File() || syscall.Statfs(source.Path, &stat) != nil {
		return 0
	}
	return uint32(stat.Type)
}

// blockBytesMax is the largest alignment that QEMU uses for direct I/O.
const blockBytesMax = 4096

// PadForIOUring extends a qcow2 file to whole blocks before QEMU opens it. qemu-img leaves other lengths, so that a direct read of
// the last block is short. QEMU before 10.0.7 can forget to submit the rest of such a read (ioq_submit in block/io_uring.c), and
// then waits for ever.
func PadForIOUring(source plugins.Source) error {
	if !source.File() || source.Format != api.FormatQCOW2 {
		return nil
	}
	info, err := os.Stat(source.Path)
	if err != nil || info.Size()%blockBytesMax == 0 {
		return err
	}
	f, err := os.OpenFile(source.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	// Unlike a write or a truncation, this cannot replace data.
	err = syscall.Fallocate(int(f.Fd()), 0, info.Size(), blockBytesMax-info.Size()%blockBytesMax)
	return errors.Join(err, f.Close())
}

// MetadataCacheBytes returns the size of a cache for all tables of a qcow2 file, within a bound. It is zero if QEMU's
// default is enough, or if the file cannot be read, which QEMU then reports.
//
// QEMU divides a cache that is too small into entries of 4 KiB, and searches all of them at each miss. Half a cache therefore
// makes a pass over the tables several times slower.
func MetadataCacheBytes(source plugins.Source) int64 {
	tableBytes, clusterBytes := qcow2Tables(source)
	if tableBytes <= l2CacheDefault {
		return 0
	}
	if tableBytes > l2CacheMax {
		tableBytes = l2CachePartial
	}
	return tableBytes + refcountClusters*clusterBytes
}

// SequentialOptions is source.ImageOptions for a program that goes through a disk in order. It then loads whole tables at once.
func SequentialOptions(source plugins.Source) string {
	tableBytes, clusterBytes := qcow2Tables(source)
	if tableBytes <= l2CacheDefault {
		return source.ImageOptions()
	}
	return fmt.Sprintf("%s,l2-cache-entry-size=%d", source.ImageOptions(), clusterBytes)
}

// qcow2Tables returns the most that the L2 tables of a qcow2 image can take, and its cluster size. Both are zero for other sources.
func qcow2Tables(source plugins.Source) (tableBytes, clusterBytes int64) {
	if source.Format != api.FormatQCOW2 {
		return 0, 0
	}
	return qcow2header.Tables(source.Path)
}
