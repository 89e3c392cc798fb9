package dir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Linker = (*Storage)(nil)

// LinkableVolume implements plugins.Linker.
func (s *Storage) LinkableVolume(ctx context.Context, spec plugins.PoolSpec, file plugins.Source) (plugins.LinkableVolume, error) {
	var none plugins.LinkableVolume
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return none, err
	}
	defer p.close()
	f, found, err := p.openLinkable(file)
	if err != nil {
		return none, err
	}
	return found, f.Close()
}

// openLinkable opens a file that could become a volume, and looks at its
// header only: a guest may write to the rest.
func (p *pool) openLinkable(file plugins.Source) (*os.File, plugins.LinkableVolume, error) {
	var found plugins.LinkableVolume
	refuse := func(format string, args ...any) error {
		return api.Errorf(api.CodeConflict, "%s "+format, append([]any{file.Path}, args...)...)
	}
	if err := plugins.CheckFormat(file.Format); err != nil || !filepath.IsAbs(file.Path) {
		return nil, found, refuse("has format %q", file.Format)
	}
	f, err := os.OpenFile(file.Path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, found, refuse("cannot be opened: %v", err)
	}
	err = func() error {
		var is, pool unix.Stat_t
		if err := errors.Join(unix.Fstat(int(f.Fd()), &is), unix.Stat(filepath.Join(p.Path, volumesDir), &pool)); err != nil {
			return fmt.Errorf("stat %s: %w", file.Path, err)
		}
		if is.Mode&unix.S_IFMT != unix.S_IFREG {
			return refuse("is not a regular file")
		}
		if is.Dev != pool.Dev {
			return refuse("is on a different file system than pool %s", p.Name)
		}
		if !sameMount(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), filepath.Join(p.Path, volumesDir)) {
			return refuse("is on a different mount than pool %s, and a hard link cannot cross mounts", p.Name)
		}
		found.SizeBytes, found.UsedBytes = is.Size, is.Blocks*blockBytes
		found.Inside = strings.HasPrefix(file.Path, p.Path+"/")
		if virtual, err := plugins.InspectHead(f, is.Size, file.Format); err != nil {
			return refuse("cannot become a volume: it %s", api.AsError(err).Message)
		} else if file.Format == api.FormatQCOW2 {
			found.SizeBytes = virtual
		}
		if head, err := readHead(f); file.Format == api.FormatQCOW2 && (err != nil || head.snapshots > 0) {
			return refuse("has internal snapshots")
		}
		return nil
	}()
	if err != nil {
		return nil, found, errors.Join(err, f.Close())
	}
	return f, found, nil
}

// LinkVolume implements plugins.Linker.
func (s *Storage) LinkVolume(ctx context.Context, spec plugins.PoolSpec, id string, file plugins.Source) (plugins.Stored, error) {
	var none plugins.Stored
	if err := plugins.CheckID(id); err != nil {
		return none, err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return none, err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, id)
	if err != nil {
		return none, err
	}
	defer release()
	f, _, err := p.openLinkable(file)
	if err != nil {
		return none, err
	}
	defer func() { _ = f.Close() }()
	if err := p.link(f, id, file.Format); err != nil {
		return none, fmt.Errorf("link %s into pool %s: %w", file.Path, p.Name, err)
	}
	s.logger.Info("file linked as a volume", "id", id, "pool", p.Name, "path", file.Path)
	return p.find(api.KindVolume, id)
}

// link gives the open file the name of a volume: the file that was looked at,
// whatever its path leads to by now.
func (p *pool) link(f *os.File, id, format string) error {
	folder, err := p.root.Open(volumesDir)
	if err != nil {
		return err
	}
	defer func() { _ = folder.Close() }()
	name := id + "." + format
	err = unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", f.Fd()), int(folder.Fd()), name, unix.AT_SYMLINK_FOLLOW)
	if errors.Is(err, fs.ErrExist) {
		have, e := p.root.Stat(filepath.Join(volumesDir, name))
		is, e2 := f.Stat()
		if e := errors.Join(e, e2); e != nil {
			return e
		}
		if !os.SameFile(have, is) {
			return api.Errorf(api.CodeConflict, "already exists with a different file").On(api.KindVolume, id)
		}
		err = nil
	}
	if err != nil {
		return err
	}
	return folder.Sync()
}
