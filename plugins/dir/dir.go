// Package dir implements plugins.Storage on directories of this machine, or on
// one that several machines mount: PATH/images/ID.FORMAT and
// PATH/volumes/ID.FORMAT, and PATH/bases for what linked clones of a volume
// share. Volumes made from an image are qcow2 files whose
// backing file is named relative to them, so a pool can be moved as a whole.
//
// Bytes that come from outside are judged by plugins.InspectImage before
// qemu-img sees them, and qemu-img is always told the format.
package dir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/filelock"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// The layout of a pool.
const (
	imagesDir  = "images"
	volumesDir = "volumes"
	basesDir   = "bases" // what linked clones share: once a volume, written by none since
	lockName   = ".lock"
	lockEvery  = 20 * time.Millisecond // pace of waiting for another machine
	dirMode    = fs.FileMode(0o711)    // QEMU may run as another user: it enters, it cannot list
	imageMode  = fs.FileMode(0o644)    // only in a shared pool; see modeOf
	volumeMode = fs.FileMode(0o600)    // libvirt hands it to QEMU's user
	blockBytes = 512                   // of what stat counts
	volumeHead = int64(1 * api.MiB)    // what a new thin volume takes at most
	copyPiece  = 1 << 20               // bytes between two looks at the context
)

// unfilledName ends the name of the marker that package libvirt keeps beside a volume during a live restore.
const unfilledName = api.FormatQCOW2 + ".unfilled"

// Config has no required field.
type Config struct {
	QemuImg string       // path of qemu-img; empty: found in PATH
	Logger  hclog.Logger // nil: silent

	// Temporary lists directories that the system cleans. No new pool is created in them.
	Temporary []string
}

// Storage keeps volumes and images in directories. It is safe for use from
// several goroutines and, on shared directories, from several machines.
type Storage struct {
	img      plugins.QemuImg
	logger   hclog.Logger
	makes    plugins.Locks
	asked    singleflight.Group // whether a file system answers, by the path of its pool
	cleanups singleflight.Group // of leftovers, by the path of a shared pool

	temporary []string
}

var _ plugins.Storage = (*Storage)(nil)

// Open looks for qemu-img. Without it the error is CodeUnavailable and names
// the package to install.
func Open(config Config) (*Storage, error) {
	img, err := plugins.FindQemuImg(config.QemuImg)
	if err != nil {
		return nil, err
	}
	s := &Storage{img: img, logger: config.Logger, temporary: config.Temporary}
	if s.logger == nil {
		s.logger = hclog.NewNullLogger()
	}
	return s, nil
}

// Status implements plugins.Storage.
func (s *Storage) Status(ctx context.Context, pool plugins.PoolSpec) (api.PoolStatus, error) {
	status := api.PoolStatus{Pool: pool.Name}
	p, err := s.openPool(ctx, pool)
	if err != nil {
		return status, err
	}
	defer p.close()
	if err := unix.Access(pool.Path, unix.W_OK); errors.Is(err, unix.EROFS) {
		return status, readOnly(pool)
	}
	s.cleanUp(p)
	p.closeImages(s.logger)
	status.TotalBytes, status.FreeBytes, err = p.measure()
	return status, err
}

// List implements plugins.Storage.
func (s *Storage) List(ctx context.Context, pool plugins.PoolSpec) ([]plugins.Stored, error) {
	p, err := s.openPool(ctx, pool)
	if err != nil {
		return nil, err
	}
	defer p.close()
	out := []plugins.Stored{}
	for _, kind := range []string{api.KindImage, api.KindVolume} {
		names, err := p.objects(kind)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			stored, err := p.describe(kind, name)
			if errors.Is(err, fs.ErrNotExist) {
				continue // removed since it was listed
			}
			if err != nil {
				return nil, err
			}
			out = append(out, stored)
		}
	}
	return out, nil
}

// Find implements plugins.Finder.
func (s *Storage) Find(ctx context.Context, pool plugins.PoolSpec, kind, id string) ([]plugins.Stored, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	p, err := s.openPool(ctx, pool)
	if err != nil {
		return nil, err
	}
	defer p.close()
	var out []plugins.Stored
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		info, err := p.root.Lstat(fileName(kind, id, format))
		if err == nil && info.Mode().IsRegular() {
			var stored plugins.Stored
			stored, err = p.describe(kind, id+"."+format)
			if err == nil {
				out = append(out, stored)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if len(out) > 0 {
		return out, nil
	}
	_, err = p.root.Stat(folder(kind)) // a read-only file system may lack the folder
	return nil, err
}

// pool is an opened pool. All access by name stays below its directory.
type pool struct {
	plugins.PoolSpec
	root *os.Root
	open func(name string) (*os.File, error) // to read; tests let it fail
}

func (s *Storage) openPool(ctx context.Context, spec plugins.PoolSpec) (*pool, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if !filepath.IsAbs(spec.Path) || filepath.Clean(spec.Path) != spec.Path || spec.Path == "/" {
		return nil, api.Invalid("path", "invalid value %q", spec.Path).Allow("a normalized absolute path other than /").
			On(api.KindPool, spec.Name)
	}
	if err := s.answers(ctx, spec); err != nil {
		return nil, err
	}
	if err := s.checkTemporary(spec); err != nil {
		return nil, err
	}
	if spec.Shared {
		if err := checkShared(spec); err != nil {
			return nil, err
		}
	}
	for _, dir := range []string{imagesDir, volumesDir, basesDir} {
		if err := ensureFolder(spec, filepath.Join(spec.Path, dir)); err != nil {
			return nil, err
		}
	}
	root, err := os.OpenRoot(spec.Path)
	if errors.Is(err, fs.ErrNotExist) { // ensureFolder accepts a read-only file system
		return nil, readOnly(spec)
	}
	if err != nil {
		return nil, fmt.Errorf("open pool %s: %w", spec.Name, err)
	}
	return &pool{PoolSpec: spec, root: root, open: root.Open}, nil
}

func (p *pool) close() { _ = p.root.Close() }

// measure returns the size of the file system and what is free for us.
func (p *pool) measure() (total, free int64, err error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(p.Path, &stat); err != nil {
		return 0, 0, fmt.Errorf("measure pool %s: %w", p.Name, err)
	}
	usable := stat.Blocks - stat.Bfree + stat.Bavail // as in df, reserved blocks are neither used nor free
	return int64(usable) * stat.Bsize, int64(stat.Bavail) * stat.Bsize, nil
}

// checkSpace refuses what would take the pool's reserve.
func (p *pool) checkSpace(need int64) error {
	_, free, err := p.measure()
	if err != nil {
		return err
	}
	if free-need < p.ReserveBytes {
		return api.Errorf(api.CodeLimit, "not enough space: %s free, %s needed, %s reserved", api.FormatSize(free), api.FormatSize(need),
			api.FormatSize(p.ReserveBytes)).On(api.KindPool, p.Name).Do("free space, use another pool or lower reserve_bytes")
	}
	return nil
}

// full turns "no space left on device" into the error for people.
func (p *pool) full(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || err != nil && strings.Contains(err.Error(), "No space left on device") {
		return api.Errorf(api.CodeLimit, "the file system is full").On(api.KindPool, p.Name).Do("free space or use another pool")
	}
	return err
}

func folder(kind string) string {
	if kind == api.KindImage {
		return imagesDir
	}
	return volumesDir
}

// objects lists the file names of one kind, ordered. Other files are none of ours.
func (p *pool) objects(kind string) ([]string, error) {
	entries, err := fs.ReadDir(p.root.FS(), folder(kind))
	if err != nil {
		return nil, fmt.Errorf("list pool %s: %w", p.Name, err)
	}
	var out []string
	for _, e := range entries {
		id, format, _ := strings.Cut(e.Name(), ".")
		if e.Type().IsRegular() && plugins.CheckID(id) == nil && plugins.CheckFormat(format) == nil {
			out = append(out, e.Name())
		}
	}
	slices.Sort(out)
	return out, nil
}

// find returns what is stored under the ID, in whatever format, or CodeNotFound.
func (p *pool) find(kind, id string) (plugins.Stored, error) {
	if err := plugins.CheckID(id); err != nil {
		return plugins.Stored{}, err
	}
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		stored, err := p.describe(kind, id+"."+format)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && stored.Damage != "" {
			return plugins.Stored{}, damaged(p.PoolSpec, stored)
		}
		return stored, err
	}
	return plugins.Stored{}, plugins.MissingIn(p.PoolSpec, kind, id)
}

// describe tells what a file is; it is an error only when the file cannot be
// looked at.
func (p *pool) describe(kind, name string) (plugins.Stored, error) {
	id, format, _ := strings.Cut(name, ".")
	path := filepath.Join(folder(kind), name)
	f, err := p.root.Open(path)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return plugins.Stored{}, fmt.Errorf("stat %s %s: %w", kind, id, err)
	}
	stored := plugins.Stored{
		Kind: kind, ID: id, SizeBytes: info.Size(), UsedBytes: usedBytes(info),
		Source: plugins.Source{Path: filepath.Join(p.Path, path), Format: format},
	}
	if p.Shared {
		stored.Source.SharedDir = p.Path
	}
	if kind == api.KindImage {
		stored.FileBytes = info.Size()
	}
	if format == api.FormatQCOW2 {
		head, err := readHead(f)
		if err != nil {
			stored.SizeBytes, stored.UsedBytes, stored.Damage = 0, 0, err.Error()
			return stored, nil
		}
		stored.SizeBytes = head.sizeBytes
	}
	return stored, nil
}

// usedBytes is what a file takes of its file system.
func usedBytes(info fs.FileInfo) int64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Blocks * blockBytes
	}
	return info.Size()
}

// store keeps what fill writes to a temporary file, whose name below the pool it
// is given, under the ID. Nothing is left behind when that fails; doing says in the
// error what did.
func (p *pool) store(kind, id, format, doing string, fill func(temp string) error) error {
	err := p.temporary(kind, format, func(temp string) error {
		if err := fill(temp); err != nil {
			return err
		}
		if err := p.root.Chmod(temp, p.modeOf(kind)); err != nil {
			return err
		}
		return p.publish(temp, fileName(kind, id, format))
	})
	if err != nil {
		return p.full(fmt.Errorf("%s: %w", doing, err))
	}
	return nil
}

// modeOf is the mode of the files of one kind. A share may refuse to give a file to QEMU's user, so an image there stays readable
// until the hypervisor adapter has done that.
func (p *pool) modeOf(kind string) fs.FileMode {
	if kind == api.KindImage && p.Shared {
		return imageMode
	}
	return volumeMode
}

// fileName is where something stored has its file, below the pool.
func fileName(kind, id, format string) string {
	return filepath.Join(folder(kind), id+"."+format)
}

// publish gives a finished temporary file its name, durably. It never
// replaces: when another machine was faster, theirs stays and ours goes.
func (p *pool) publish(temp, name string) error {
	f, err := p.root.OpenFile(temp, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := p.root.Link(temp, name); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := p.root.Remove(temp); err != nil {
		return err
	}
	return p.syncDir(filepath.Dir(name))
}

func (p *pool) syncDir(name string) error {
	f, err := p.open(name)
	if err != nil {
		return fmt.Errorf("sync pool %s: %w", p.Name, err)
	}
	return errors.Join(f.Sync(), f.Close())
}

func (p *pool) remove(kind, id string) error {
	for _, suffix := range []string{api.FormatQCOW2, api.FormatRaw, unfilledName} {
		err := p.root.Remove(filepath.Join(folder(kind), id+"."+suffix))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete %s %s: %w", kind, id, err)
		}
	}
	return p.syncDir(folder(kind))
}

// lock takes the pool's lock, which other machines honour on a shared
// directory: shared while a clone is made, exclusive while an image goes.
func (p *pool) lock(ctx context.Context, how int) (release func(), err error) {
	f, err := p.root.OpenFile(lockName, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock pool %s: %w", p.Name, err)
	}
	tick := time.NewTicker(lockEvery)
	defer tick.Stop()
	for {
		err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = filelock.Release(f) }, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			_ = f.Close()
			return nil, fmt.Errorf("lock pool %s: %w", p.Name, err)
		}
		select {
		case <-ctx.Done():
			_ = f.Close()
			return nil, ctx.Err()
		case <-tick.C:
		}
	}
}

// run executes qemu-img with these arguments.
func (s *Storage) run(ctx context.Context, args ...string) error {
	_, err := s.img.Run(ctx, progress.UntilStalled, nil, args...)
	return err
}
