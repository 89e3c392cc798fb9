package plugins

import (
	"os"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// Mount is a line of the kernel's table of mounts.
type Mount struct {
	ID     string // no other mount has it, also not a later one at the same place
	Device string // of its file system, as "8:16"
}

// MountOf is the mount that a clean path lies on. It asks the kernel and not the file system,
// which answers nothing while its server is gone, or waits until a lost host is shut out.
func MountOf(path string) (Mount, error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return Mount{}, err
	}
	return MountIn(string(table), path), nil
}

// MountIn is MountOf in a table of proc_pid_mountinfo(5).
func MountIn(table, path string) (on Mount) {
	entry := mounttable.Parse(table).Of(path)
	return Mount{ID: entry.ID, Device: entry.Device}
}
