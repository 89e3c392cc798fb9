package dir

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/writeback"
	"github.com/debvisor/debvisor/plugins"
)

// CreateVolume implements plugins.Storage. Volumes are thin: space is taken as
// the guest writes. A raw volume with an image is a copy, since raw cannot
// refer to another file.
func (s *Storage) CreateVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	var none plugins.Stored
	if err := volume.Check(); err != nil {
		return none, err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return none, err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, volume.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(api.KindVolume, volume.ID); err == nil || api.CodeOf(err) != api.CodeNotFound {
		return found, err
	}
	unlock, err := p.lock(ctx, syscall.LOCK_SH)
	if err != nil {
		return none, err
	}
	defer unlock()
	image, err := p.base(&volume)
	if err != nil {
		return none, err
	}
	need := volumeHead
	if image != nil && volume.Format == api.FormatRaw {
		need = image.UsedBytes
	}
	if err := p.checkSpace(need); err != nil {
		return none, err
	}
	err = p.store(api.KindVolume, volume.ID, volume.Format, "create volume "+volume.ID, func(temp string) error {
		return s.fill(ctx, p, temp, volume, image)
	})
	if err != nil {
		return none, err
	}
	s.logger.Info("volume created", "id", volume.ID, "pool", p.Name, "size_bytes", volume.SizeBytes, "image", volume.Image)
	return p.find(api.KindVolume, volume.ID)
}

// base finds the image of the volume, if it has one, and settles the size.
func (p *pool) base(volume *plugins.VolumeSpec) (*plugins.Stored, error) {
	var image *plugins.Stored
	var below int64
	if volume.Image != "" {
		found, err := p.find(api.KindImage, volume.Image)
		if err != nil {
			return nil, err
		}
		image = &found
		below = (found.SizeBytes + blockBytes - 1) / blockBytes * blockBytes
	}
	size, err := volume.SizeOver(below, "image")
	if err != nil {
		return nil, err
	}
	volume.SizeBytes = (size + blockBytes - 1) / blockBytes * blockBytes
	return image, nil
}

// fill writes the temporary file of a new volume.
func (s *Storage) fill(ctx context.Context, p *pool, name string, volume plugins.VolumeSpec, image *plugins.Stored) error {
	path, size := filepath.Join(p.Path, name), strconv.FormatInt(volume.SizeBytes, 10)
	if volume.Format == api.FormatRaw {
		if image != nil {
			from := image.Source
			err := s.run(ctx, "convert", "-q", "-t", writeback.CacheMode(path), "-f", from.Format, "-O", api.FormatRaw, from.Path, path)
			if err != nil {
				return err
			}
		}
		f, err := p.root.OpenFile(name, os.O_CREATE|os.O_RDWR, volumeMode)
		if err != nil {
			return err
		}
		return errors.Join(f.Truncate(volume.SizeBytes), f.Close())
	}
	args := []string{"create", "-q", "-f", api.FormatQCOW2}
	if image != nil {
		// Relative to the folder of the volume: the pool may move.
		backing := filepath.Join("..", imagesDir, filepath.Base(image.Source.Path))
		args = append(args, "-b", backing, "-F", image.Source.Format)
	}
	return s.run(ctx, append(args, path, size)...)
}

// Volume finds one volume, or CodeNotFound.
func (s *Storage) Volume(ctx context.Context, spec plugins.PoolSpec, id string) (plugins.Stored, error) {
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer p.close()
	return p.find(api.KindVolume, id)
}

// DeleteVolume implements plugins.Storage.
func (s *Storage) DeleteVolume(ctx context.Context, spec plugins.PoolSpec, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, id)
	if err != nil {
		return err
	}
	defer release()
	// One that cannot be looked at may have been the last on its base, and so may one
	// that is gone: a former call may have failed since.
	base := true
	if volume, err := p.find(api.KindVolume, id); err == nil {
		under, err := p.backingOf(filepath.Join(volumesDir, filepath.Base(volume.Source.Path)))
		base = err != nil || strings.HasPrefix(under, basesDir+"/")
	}
	if err := p.remove(api.KindVolume, id); err != nil || !base {
		return err
	}
	return s.sweep(ctx, p)
}
