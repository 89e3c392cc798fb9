// Package location checks whether a directory can keep backups through a reboot.
package location

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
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
	mounts := h.readTable("proc/self/mounts")
	mount := mountOf(mounts, target)
	for _, point := range h.expectedMounts() {
		if len(mounts) > 0 && within(target, point) && len(point) > len(mount.point) {
			return fmt.Sprintf("%s is below %s, which is not mounted; a later mount hides all backups that are written now", path, point), true
		}
	}
	for _, dir := range []string{"/tmp", "/var/tmp"} {
		if h.Service && within(target, dir) && mount == mountOf(mounts, dir) {
			return fmt.Sprintf("%s is in the agent's private, temporary %s, which systemd deletes when the agent restarts", path, dir), true
		}
	}
	if mount.inMemory() && (h.Service || mount != mountOf(mounts, dataDir)) {
		return fmt.Sprintf("%s is in memory (%s), so its backups are lost at the next reboot", path, mount.fsType), h.Service
	}
	for _, name := range slices.Sorted(maps.Keys(h.Pools)) {
		if pool := h.Pools[name]; within(target, pool) || within(pool, target) || within(path, pool) {
			return fmt.Sprintf("%s overlaps with pool %s, so one failure can destroy both the VMs and their backups", path, name), false
		}
	}
	if mount.point == "/" && (within(target, "/mnt") || within(target, "/media")) {
		return path + " is on the node's root file system; check whether a disk or share should be mounted there", false
	}
	return "", false
}

type mount struct{ point, fsType string }

func (m mount) inMemory() bool {
	return m.fsType == "tmpfs" || m.fsType == "ramfs" || m.fsType == "devtmpfs"
}

// readTable reads a file in the format of fstab(5). A missing one has no entries.
func (h Host) readTable(name string) (mounts []mount) {
	text, _ := fs.ReadFile(h.Root, name)
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) >= 3 && !strings.HasPrefix(fields[0], "#") && fields[2] != "autofs" { // that only waits for the real mount
			mounts = append(mounts, mount{filepath.Clean(unescape.Replace(fields[1])), fields[2]})
		}
	}
	return mounts
}

// expectedMounts lists the mount points in fstab and in the administrator's mount units.
func (h Host) expectedMounts() (points []string) {
	for _, m := range h.readTable("etc/fstab") {
		points = append(points, m.point)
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

// mountOf finds the mount that holds a path. The last one at a place hides the others.
func mountOf(mounts []mount, path string) (found mount) {
	for _, m := range mounts {
		if within(path, m.point) && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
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
