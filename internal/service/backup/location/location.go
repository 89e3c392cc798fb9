// Package location checks whether a directory can keep backups through a reboot.
package location

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/share/lib/netmount"
)

// Host is the machine that has the directory.
type Host struct {
	Root    fs.FS             // its root directory, for the tables of mounts
	Service bool              // the agent runs under systemd; otherwise the whole cluster may be temporary
	DataDir string            // of the node
	Pools   map[string]string // paths of its directory pools, by name
}

// Check describes the risk of a store at a path; empty if there is none. unsafe means that a restart or a mount would
// remove or hide its backups.
func (h Host) Check(path string) (problem string, unsafe bool) {
	target, dataDir := resolve(path), resolve(h.DataDir)
	if within(target, dataDir) { // it lasts as long as the node
		return "", false
	}
	mounts := h.mounts()
	mount := mounts.Of(target)
	for _, point := range h.expectedMounts() {
		if len(mounts) > 0 && within(target, point) && len(point) > len(mount.Point) {
			return fmt.Sprintf("%s is below %s, which is not mounted; a later mount hides all backups that are written now", path, point), true
		}
	}
	for _, dir := range []string{"/tmp", "/var/tmp"} {
		if h.Service && within(target, dir) && mount.ID == mounts.Of(dir).ID {
			return fmt.Sprintf("%s is in the agent's private, temporary %s, which systemd deletes when the agent restarts", path, dir), true
		}
	}
	if inMemory(mount) && (h.Service || mount.ID != mounts.Of(dataDir).ID) {
		return fmt.Sprintf("%s is in memory (%s), so its backups are lost at the next reboot", path, mount.Type), h.Service
	}
	for _, name := range slices.Sorted(maps.Keys(h.Pools)) {
		if pool := h.Pools[name]; within(target, pool) || within(pool, target) || within(path, pool) {
			return fmt.Sprintf("%s overlaps with pool %s, so one failure can destroy both the VMs and their backups", path, name), false
		}
	}
	if problem := (netmount.Mount{Entry: mount}).UnsafeForStores(); problem != "" {
		return problem + "; mount it again without that option", false
	}
	if mount.Point == "/" && (within(target, "/mnt") || within(target, "/media")) {
		return path + " is on the node's root file system; check whether a disk or share should be mounted there", false
	}
	return "", false
}

func inMemory(m mounttable.Entry) bool {
	return m.Type == "tmpfs" || m.Type == "ramfs" || m.Type == "devtmpfs"
}

// mounts omits autofs, which only waits for the real mount. A table that cannot be read has no entries.
func (h Host) mounts() mounttable.Table {
	table, err := mounttable.Read(h.Root)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(table, func(m mounttable.Entry) bool { return m.Type == "autofs" })
}

// expectedMounts lists the mount points in fstab and in the administrator's mount units.
func (h Host) expectedMounts() (points []string) {
	if fstab, err := fs.ReadFile(h.Root, "etc/fstab"); err == nil {
		points = mounttable.FstabPoints(string(fstab))
	}
	units, _ := fs.Glob(h.Root, "etc/systemd/system/*.mount") // the pattern is valid
	for _, unit := range units {
		text, _ := fs.ReadFile(h.Root, unit)
		for line := range strings.Lines(string(text)) {
			if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "Where" {
				points = append(points, filepath.Clean(strings.TrimSpace(value)))
			}
		}
	}
	return points
}

func within(path, dir string) bool { return dir == "/" || strings.HasPrefix(path+"/", dir+"/") }

// resolve follows the symbolic links in the part of a path that exists.
func resolve(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolve(parent), filepath.Base(path))
	}
	return path
}
