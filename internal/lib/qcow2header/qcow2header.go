// Package qcow2header reads the sizes that decide how QEMU caches the tables of a qcow2 image.
package qcow2header

import (
	"encoding/binary"
	"io"
	"os"
)

// Tables returns the most that the L2 tables of a qcow2 image can take, and its cluster size. Both are zero if it cannot be read.
func Tables(path string) (tableBytes, clusterBytes int64) {
	f, err := os.Open(path)
	if err != nil {
		return 0, 0
	}
	defer func() { _ = f.Close() }()
	var header [40]byte
	if _, err := io.ReadFull(f, header[:]); err != nil {
		return 0, 0
	}
	clusterBits := binary.BigEndian.Uint32(header[20:])
	if clusterBits > 21 {
		return 0, 0
	}
	tables := int64(binary.BigEndian.Uint32(header[36:])) // l1_size; each L2 table is one cluster
	return tables << clusterBits, 1 << clusterBits
}
