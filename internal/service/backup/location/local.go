package location

import (
	"slices"
	"strings"
)

// sharedTypes are the file systems whose data outlasts the host that has them mounted.
var sharedTypes = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gfs2", "ocfs2", "9p", "virtiofs", "fuse"}

// Local reports whether a directory is on a disk of the host, and not on a share. It does not touch a path that is below the
// mount point of a share, which may hang.
func (h Host) Local(path string) bool {
	mounts := h.mounts()
	shared := func(path string) bool {
		family, _, _ := strings.Cut(mounts.Of(path).Type, ".")
		return slices.Contains(sharedTypes, family)
	}
	return !shared(path) && !shared(resolve(path))
}
