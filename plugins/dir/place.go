package dir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// checkTemporary refuses a new pool in a directory that the system cleans. It accepts a pool that already exists there,
// and one on a file system that is mounted below such a directory.
func (s *Storage) checkTemporary(spec plugins.PoolSpec) error {
	if len(s.temporary) == 0 {
		return nil
	}
	if _, err := os.Stat(filepath.Join(spec.Path, volumesDir)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	path := resolveExisting(spec.Path)
	for _, dir := range s.temporary {
		if strings.HasPrefix(path+"/", dir+"/") && sameMount(path, dir) {
			return api.Errorf(api.CodeUnavailable, "%s is in %s, where systemd deletes files, so its volumes would be lost", spec.Path, dir).
				On(api.KindPool, spec.Name).Do("create the pool in a permanent directory, e.g. /srv/%s", spec.Name)
		}
	}
	return nil
}

// resolveExisting returns the nearest directory at or above path that exists, without symbolic links.
func resolveExisting(path string) string {
	for ; path != "/"; path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			return resolved
		}
	}
	return path
}

// sameMount reports whether two existing paths are on one mount, as a hard link between them requires.
// Two bind mounts of one file system are different mounts.
func sameMount(a, b string) bool {
	var x, y unix.Statx_t
	err := errors.Join(unix.Statx(unix.AT_FDCWD, a, 0, unix.STATX_MNT_ID, &x), unix.Statx(unix.AT_FDCWD, b, 0, unix.STATX_MNT_ID, &y))
	return err == nil && x.Mnt_id == y.Mnt_id
}

// readOnly is the error for a pool whose directory is on a read-only mount.
func readOnly(spec plugins.PoolSpec) error {
	path := resolveExisting(spec.Path) + "/"
	for _, dir := range []string{"/usr/", "/etc/", "/boot/", "/efi/"} {
		if strings.HasPrefix(path, dir) {
			return api.Errorf(api.CodeUnavailable, "%s is read-only for the agent (ProtectSystem in debvisor.service)", spec.Path).
				On(api.KindPool, spec.Name).Do("create the pool elsewhere, e.g. in /srv/%s, or add its path to the unit's ReadWritePaths", spec.Name)
		}
	}
	return api.Errorf(api.CodeUnavailable, "its file system is read-only").On(api.KindPool, spec.Name).
		Do("check its mount options and dmesg; existing files can still be copied")
}
