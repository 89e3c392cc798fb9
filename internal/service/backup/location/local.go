package location

// Local reports whether a directory is on a disk of the host, and not on a share. It does not touch a path that is below the
// mount point of a share, which may hang.
func (h Host) Local(path string) bool {
	mounts := h.mounts()
	return !mounts.Of(path).Shared() && !mounts.Of(resolve(path)).Shared()
}
