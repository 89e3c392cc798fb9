// Package mounttable reads the kernel's table of mounts. Unlike a file system, the table answers while a server is down.
package mounttable

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Entry is a line of proc_pid_mountinfo(5).
type Entry struct {
	ID      string
	Device  string // MAJOR:MINOR
	Point   string
	Type    string
	Source  string
	Options []string // of the file system
}

// sharedTypes are the network and cluster file systems.
var sharedTypes = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gfs2", "ocfs2", "9p", "virtiofs", "fuse"}

// Shared reports whether other hosts can use the file system too, so that its data and locks outlast this one.
func (e Entry) Shared() bool {
	family, _, _ := strings.Cut(e.Type, ".")
	return slices.Contains(sharedTypes, family)
}

// Table lists mounts in the kernel's order.
type Table []Entry

var escapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// Unescape decodes a path in the tables of mounts and swap areas.
func Unescape(field string) string { return escapes.Replace(field) }

// Read returns the mounts of this process. root is the host's root directory.
func Read(root fs.FS) (Table, error) {
	text, err := fs.ReadFile(root, "proc/self/mountinfo")
	return Parse(string(text)), err
}

// Parse skips incomplete lines.
func Parse(text string) (table Table) {
	for line := range strings.Lines(text) {
		mount, system, _ := strings.Cut(line, " - ")
		fields := strings.Fields(mount)
		if len(fields) < 5 {
			continue
		}
		entry := Entry{ID: fields[0], Device: fields[2], Point: Unescape(fields[4])}
		fields = strings.Fields(system)
		if len(fields) >= 3 {
			entry.Type = fields[0]
			entry.Source = Unescape(fields[1])
			entry.Options = strings.Split(fields[2], ",")
		}
		table = append(table, entry)
	}
	return table
}

// FstabPoints lists the mount points in a file of fstab(5), except those of autofs.
func FstabPoints(text string) (points []string) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) >= 3 && !strings.HasPrefix(fields[0], "#") && fields[2] != "autofs" {
			points = append(points, path.Clean(Unescape(fields[1])))
		}
	}
	return points
}

// Of returns the mount that holds a clean path. The last mount at a place hides the others.
func (t Table) Of(path string) (found Entry) {
	for _, e := range t {
		holds := e.Point == "/" || strings.HasPrefix(path+"/", e.Point+"/")
		if holds && len(e.Point) >= len(found.Point) {
			found = e
		}
	}
	return found
}
