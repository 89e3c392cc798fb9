package diskio

import (
	"encoding/binary"
	"io"
	"os"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Sizes of qcow2's metadata cache (docs/qcow2-cache.txt of QEMU).
const (
	l2CacheDefault   = 32 * api.MiB
	l2CacheMax       = 128 * api.MiB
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

// MetadataCacheBytes returns the size of a cache for all tables of a qcow2 file, within a bound. It is zero if QEMU's
// default is enough, or if the file cannot be read, which QEMU then reports.
func MetadataCacheBytes(source plugins.Source) int64 {
	if source.Format != api.FormatQCOW2 {
		return 0
	}
	f, err := os.Open(source.Path)
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }()
	var header [40]byte
	if _, err := io.ReadFull(f, header[:]); err != nil {
		return 0
	}
	clusterBits := binary.BigEndian.Uint32(header[20:])
	tables := int64(binary.BigEndian.Uint32(header[36:])) // l1_size; each L2 table is one cluster
	if clusterBits > 21 || tables<<clusterBits <= l2CacheDefault {
		return 0
	}
	return min(tables<<clusterBits, l2CacheMax) + refcountClusters<<clusterBits
}
