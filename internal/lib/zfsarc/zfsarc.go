// Package zfsarc reads the size of the ZFS cache, the ARC. Linux does not count it in MemAvailable, although it shrinks on demand.
package zfsarc

import (
	"io/fs"
	"strconv"
	"strings"
)

// ReclaimableBytes is the part of the ARC above its minimum size, on the host with that root directory. It is 0 without ZFS.
func ReclaimableBytes(root fs.FS) int64 {
	raw, err := fs.ReadFile(root, "proc/spl/kstat/zfs/arcstats")
	if err != nil {
		return 0
	}
	values := map[string]int64{}
	for line := range strings.Lines(string(raw)) {
		fields := strings.Fields(line) // name, type and value
		if len(fields) != 3 {
			continue
		}
		if v, err := strconv.ParseInt(fields[2], 10, 64); err == nil {
			values[fields[0]] = v
		}
	}
	return max(0, values["size"]-values["c_min"])
}
