package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// The folders of a pool.
const (
	imagesDir  = "images"
	volumesDir = "volumes"
)

// Storage simulates volumes; images are kept for real and checked. It
// implements plugins.Storage. The file of a volume holds a record that says
// so, not a disk. The file system is the only memory, so that several
// simulated machines can share a pool.
type Storage struct {
	logger interface{ Debug(string, ...any) }
	mu     sync.RWMutex // DeleteImage excludes the making of clones
	makes  keyed        // one maker per object

	transferTime time.Duration
}

var _ plugins.Storage = (*Storage)(nil)

// volumeRecord is what a simulated volume's file holds.
type volumeRecord struct {
	Note      string `json:"note"`
	ID        string `json:"id"`
	Format    string `json:"format"`
	SizeBytes int64  `json:"size_bytes"`
	Image     string `json:"image,omitzero"`
	Source    string `json:"source,omitzero"` // ID of the volume that it was cloned or copied from
	Linked    bool   `json:"linked,omitzero"`
	Block     bool   `json:"block,omitzero"` // it plays a block device, whose pool takes the snapshots

	content
	Marks     []volumeMark     `json:"marks,omitzero"`
	Snapshots []volumeSnapshot `json:"snapshots,omitzero"`
}

const volumeNote = "simulated volume of debvisor: this file is not a disk image"

// OpenStorage opens the simulated storage. Pools say where they are, so
// Config.Dir holds nothing of it.
func OpenStorage(config Config) (*Storage, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}
	return &Storage{logger: config.Logger, transferTime: config.TransferTime}, nil
}

// Status implements plugins.Storage. The figures are those of the real file
// system below, unless the pool has a SpaceFile.
func (s *Storage) Status(ctx context.Context, pool plugins.PoolSpec) (api.PoolStatus, error) {
	root, err := openPool(ctx, pool)
	if err != nil {
		return api.PoolStatus{Pool: pool.Name}, err
	}
	defer func() { _ = root.Close() }()
	if space, ok := simulatedSpace(root); ok {
		return api.PoolStatus{Pool: pool.Name, TotalBytes: space.SizeBytes, FreeBytes: space.SizeBytes - space.Used(time.Now())}, nil
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(pool.Path, &fs); err != nil {
		return api.PoolStatus{Pool: pool.Name}, fmt.Errorf("measure pool %s: %w", pool.Name, err)
	}
	usable := fs.Blocks - fs.Bfree + fs.Bavail // as for a directory pool
	return api.PoolStatus{Pool: pool.Name, TotalBytes: int64(usable) * fs.Bsize, FreeBytes: int64(fs.Bavail) * fs.Bsize}, nil
}

// CreateVolume implements plugins.Storage.
func (s *Storage) CreateVolume(ctx context.Context, pool plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	var none plugins.Stored
	if err := volume.Check(); err != nil {
		return none, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return none, err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, volume.ID)()
	if found, err := findVolume(root, pool, volume.ID); err == nil || api.CodeOf(err) != api.CodeNotFound {
		return found, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	var image plugins.Stored
	if volume.Image != "" {
		image, err = findImage(root, pool, volume.Image)
		if err != nil {
			return none, err
		}
	}
	size, err := volume.SizeOver(image.SizeBytes, "image")
	if err != nil {
		return none, err
	}
	if err := s.checkSpace(ctx, pool, 0); err != nil {
		return none, err
	}
	record := volumeRecord{Note: volumeNote, ID: volume.ID, Format: volume.Format, SizeBytes: size, Image: volume.Image}
	record.Block = playsBlockPool(pool)
	if image.Source.Format == api.FormatQCOW2 {
		record.content, err = imageContent(ctx, filepath.Join(pool.Path, volumesDir, volume.ID+"."+volume.Format), image.Source.Path)
		if errors.Is(err, errors.ErrUnsupported) {
			s.logger.Debug("the simulated volume is blank, because its image has subclusters", "id", volume.ID)
		} else if err != nil {
			return none, err
		}
	}
	if err := putVolume(root, record); err != nil {
		return none, err
	}
	s.logger.Debug("simulated volume created", "id", volume.ID, "pool", pool.Name)
	return findVolume(root, pool, volume.ID)
}

// DeleteVolume implements plugins.Storage.
func (s *Storage) DeleteVolume(ctx context.Context, pool plugins.PoolSpec, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, id)()
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		if err := root.RemoveAll(filepath.Join(contentsDir, id+"."+format)); err != nil {
			return fmt.Errorf("delete %s: %w", id, err)
		}
	}
	return removeObject(root, volumesDir, id)
}

// ImportImage implements plugins.Storage.
func (s *Storage) ImportImage(ctx context.Context, pool plugins.PoolSpec, image plugins.ImageSpec, r io.Reader) (plugins.Stored, error) {
	var none plugins.Stored
	if err := image.Check(1); err != nil {
		return none, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return none, err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, image.ID)()
	if found, err := findImage(root, pool, image.ID); err == nil || api.CodeOf(err) != api.CodeNotFound {
		return found, err
	}
	if err := s.checkSpace(ctx, pool, image.SizeBytes); err != nil {
		return none, err
	}
	temp := filepath.Join(imagesDir, tempPrefix+uuid.NewString())
	if err := receive(ctx, root, temp, image, r); err != nil {
		_ = root.Remove(temp)
		return none, err
	}
	if err := root.Rename(temp, filepath.Join(imagesDir, image.ID+"."+image.Format)); err != nil {
		_ = root.Remove(temp)
		return none, fmt.Errorf("store image %s: %w", image.ID, err)
	}
	if err := syncDir(root, imagesDir); err != nil {
		return none, err
	}
	return findImage(root, pool, image.ID)
}

// OpenImage implements plugins.Storage.
func (s *Storage) OpenImage(ctx context.Context, pool plugins.PoolSpec, id string) (io.ReadCloser, error) {
	root, err := openPool(ctx, pool)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	image, err := findImage(root, pool, id)
	if err != nil {
		return nil, err
	}
	f, err := root.Open(filepath.Join(imagesDir, filepath.Base(image.Source.Path)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, plugins.MissingIn(pool, api.KindImage, id)
	}
	if err != nil {
		return nil, fmt.Errorf("open image %s: %w", id, err)
	}
	return f, nil
}

// DeleteImage implements plugins.Storage.
func (s *Storage) DeleteImage(ctx context.Context, pool plugins.PoolSpec, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, id)()
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := objects(root, volumesDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if v, err := readVolume(root, name); err == nil && v.Image == id {
			return api.Errorf(api.CodeConflict, "volume %s is a linked clone of it", v.ID).On(api.KindImage, id).Do("delete that volume first")
		}
	}
	if err := root.RemoveAll(filepath.Join(contentsDir, id+"."+api.FormatQCOW2)); err != nil {
		return fmt.Errorf("delete %s: %w", id, err)
	}
	return removeObject(root, imagesDir, id)
}

// List implements plugins.Storage.
func (s *Storage) List(ctx context.Context, pool plugins.PoolSpec) ([]plugins.Stored, error) {
	root, err := openPool(ctx, pool)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	var out []plugins.Stored
	for _, kind := range []string{api.KindImage, api.KindVolume} {
		names, err := objects(root, folderOf(kind))
		if err != nil {
			return nil, err
		}
		slices.Sort(names)
		out = append(out, describeFiles(root, pool, kind, names)...)
	}
	return out, ctx.Err()
}

// Find implements plugins.Finder.
func (s *Storage) Find(ctx context.Context, pool plugins.PoolSpec, kind, id string) ([]plugins.Stored, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	var names []string
	for _, name := range []string{id + "." + api.FormatQCOW2, id + "." + api.FormatRaw} {
		_, err := root.Lstat(filepath.Join(folderOf(kind), name))
		if err == nil {
			names = append(names, name)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return describeFiles(root, pool, kind, names), nil
}

func folderOf(kind string) string {
	if kind == api.KindImage {
		return imagesDir
	}
	return volumesDir
}

func describeFiles(root *os.Root, pool plugins.PoolSpec, kind string, names []string) (out []plugins.Stored) {
	find := findVolume
	if kind == api.KindImage {
		find = findImage
	}
	for _, name := range names {
		id, format, _ := strings.Cut(name, ".")
		stored, err := find(root, pool, id)
		if api.CodeOf(err) == api.CodeNotFound {
			continue // removed since it was listed
		}
		if err != nil {
			source := plugins.Source{Path: filepath.Join(pool.Path, folderOf(kind), name), Format: format}
			stored = plugins.Stored{Kind: kind, ID: id, Source: source, Damage: err.Error()}
		}
		out = append(out, stored)
	}
	return out
}

func (s *Storage) checkSpace(ctx context.Context, pool plugins.PoolSpec, need int64) error {
	status, err := s.Status(ctx, pool)
	if err != nil {
		return err
	}
	if status.FreeBytes-need < pool.ReserveBytes {
		return api.Errorf(api.CodeLimit, "not enough space: %s free, %s needed, %s reserved", api.FormatSize(status.FreeBytes),
			api.FormatSize(need), api.FormatSize(pool.ReserveBytes)).On(api.KindPool, pool.Name).Do("free space, or lower reserve_bytes")
	}
	return nil
}
