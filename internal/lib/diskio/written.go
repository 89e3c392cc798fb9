package diskio

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/plugins"
)

// Columns of a block device's statistics (Documentation/block/stat.rst of Linux).
const (
	sectorsWritten   = 6
	sectorsDiscarded = 13
	statSectorBytes  = 512
)

// WrittenBytes is a counter that grows while a new volume is filled: the length of a file, or the writes and discards of a device.
// It is zero if the volume cannot be measured.
func WrittenBytes(source plugins.Source) int64 {
	path, err := filepath.EvalSymlinks(source.Path)
	if err != nil {
		return 0
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return info.Size()
	}
	text, err := os.ReadFile(filepath.Join("/sys/class/block", filepath.Base(path), "stat"))
	columns := strings.Fields(string(text))
	if err != nil || len(columns) <= sectorsDiscarded {
		return 0
	}
	written, _ := strconv.ParseInt(columns[sectorsWritten], 10, 64)
	discarded, _ := strconv.ParseInt(columns[sectorsDiscarded], 10, 64)
	return (written + discarded) * statSectorBytes
}
