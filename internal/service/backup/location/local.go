package location

import "github.com/debvisor/debvisor/internal/service/share/lib/netmount"

// Local reports whether a directory is on a disk of the host, and not on a share. It does not touch a path that is below the
// mount point of a share, which may hang.
func (h Host) Local(path string) bool {
	mounts := h.mounts()
	shared := func(path string) bool { return netmount.Mount{Entry: mounts.Of(path)}.Shared() }
	return !shared(path) && !shared(resolve(path))
}
