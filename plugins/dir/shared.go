package dir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// SharedMark is the name of a file that says of a directory which is no mount
// point: this is the shared one. Only people make it.
const SharedMark = ".debvisor-shared"

// answerTimeout is what a file system has to answer a question that costs it nothing. It is less
// than an agent waits for the status of a pool.
const answerTimeout = 8 * time.Second

// answers returns once the file system of a pool has answered, or the error that it does not. Whoever
// asks a server that is gone stands still until it is back, whatever becomes of the context: one
// question is left behind for each mount, and those who come later wait for that one.
func (s *Storage) answers(ctx context.Context, spec plugins.PoolSpec) error {
	on, _ := plugins.MountOf(spec.Path) // where the kernel does not tell, each path is asked about by itself
	answer := s.asked.DoChan(spec.Path+on.ID, func() (any, error) {
		look(spec.Path)
		return nil, nil
	})
	within, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	select {
	case <-answer:
		return nil
	case <-within.Done():
	}
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		return err
	}
	return api.Errorf(api.CodeUnavailable, "the file system at %s is not responding", spec.Path).On(api.KindPool, spec.Name).
		Do("check that its server is running and reachable from this node; operations resume automatically")
}

// look asks the file system itself for what is at a path, and not this machine's memory of it. What
// that tells is the same; but from then on nothing older is believed of the directory.
func look(path string) {
	var stat unix.Statx_t
	_ = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &stat)
}

// ensureFolder makes a folder of a pool, where there is none. On a shared one it sees what other
// machines have done in it: a client of NFS believes for up to a minute what it has seen there.
func ensureFolder(spec plugins.PoolSpec, path string) error {
	err := os.MkdirAll(path, dirMode) // #nosec G301 -- QEMU, as another user, passes through
	if spec.Shared && err == nil {
		look(path)
		err = unix.Access(path, unix.W_OK|unix.X_OK)
	}
	if err == nil || errors.Is(err, unix.EROFS) { // what is there can be read
		return nil
	}
	next := "fix the path on this node, or remove the node from the pool's nodes"
	if spec.Shared && errors.Is(err, fs.ErrPermission) {
		next = "give root on this node write access; for NFS, export with no_root_squash"
	}
	return api.Errorf(api.CodeUnavailable, "cannot create or write to its directory: %v", err).On(api.KindPool, spec.Name).Do("%s", next)
}

// checkShared refuses a shared pool whose file system is not mounted on this
// machine: what was written there would be on this machine alone, and hidden
// by the mount later. The directory is a mount point, or has the mark.
func checkShared(spec plugins.PoolSpec) error {
	absent := func(text string) error {
		return api.Errorf(api.CodeUnavailable, "is shared, but %s %s on this node", spec.Path, text).On(api.KindPool, spec.Name).
			Do("mount its file system there; if it is a subdirectory of a mount, mark it once: touch %s", filepath.Join(spec.Path, SharedMark))
	}
	switch mounted, err := mountPoint(spec.Path); {
	case errors.Is(err, fs.ErrNotExist):
		return absent("does not exist")
	case err != nil:
		return absent("is not accessible (" + err.Error() + ")")
	case mounted:
		return nil
	}
	if mark, err := os.Lstat(filepath.Join(spec.Path, SharedMark)); err != nil || !mark.Mode().IsRegular() {
		return absent("is not a mount point")
	}
	return nil
}

// mountPoint reports whether a file system is mounted at the path.
func mountPoint(path string) (bool, error) {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BASIC_STATS, &stat); err != nil {
		return false, err
	}
	return stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0, nil
}

// damaged is the error about a file that cannot be used.
func damaged(pool plugins.PoolSpec, stored plugins.Stored) error {
	return api.Errorf(api.CodeUnavailable, "its file %s is damaged: %s", stored.Source.Path, stored.Damage).On(stored.Kind, stored.ID).
		Do("restore the file from a backup, or delete the %s; the rest of pool %s is still usable", stored.Kind, pool.Name)
}
