package rbd

import (
	"context"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// CreateVolume implements plugins.Storage. A volume is a raw image, whatever
// format is asked for; one of an image is a clone, which shares what it holds.
func (s *Storage) CreateVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	var none plugins.Stored
	if err := volume.Check(); err != nil {
		return none, err
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return none, err
	}
	release, err := s.makes.Take(ctx, p.Name, volume.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(ctx, api.KindVolume, volume.ID); !missing(err) {
		return found, err
	}
	var image *plugins.Stored
	if volume.Image != "" {
		found, err := p.find(ctx, api.KindImage, volume.Image)
		if err != nil {
			return none, err
		}
		image = &found
	}
	if volume.SizeBytes, err = sizeOf(volume, image); err != nil {
		return none, err
	}
	if err := p.checkSpace(ctx, volumeHead); err != nil {
		return none, err
	}
	ours, err := p.make(ctx, volumePrefix+volume.ID, func(ctx context.Context, name string) error {
		if image == nil {
			_, err := p.rbd(ctx, "create", "--size", bytesArg(volume.SizeBytes), p.at(name))
			return err
		}
		return p.clone(ctx, imagePrefix+volume.Image, baseSnapshot, name, image.SizeBytes, volume.SizeBytes)
	})
	if err != nil {
		return none, fmt.Errorf("create volume %s: %w", volume.ID, err)
	}
	s.logger.Info("volume created", "id", volume.ID, "pool", p.Name, "size_bytes", volume.SizeBytes, "image", volume.Image)
	return p.settled(ctx, volume, ours)
}

// clone makes an image that shares what a snapshot of another one holds.
func (p *pool) clone(ctx context.Context, of, snapshot, name string, have, want int64) error {
	if _, err := p.rbd(ctx, "clone", p.at(of)+"@"+snapshot, p.at(name)); err != nil || want <= have {
		return err
	}
	return p.resize(ctx, name, want)
}

func (p *pool) resize(ctx context.Context, name string, bytes int64) error {
	_, err := p.rbd(ctx, "resize", "--no-progress", "--size", bytesArg(bytes), p.at(name))
	return err
}

// sizeOf settles the size of a volume with or without something that it is made
// of.
func sizeOf(volume plugins.VolumeSpec, from *plugins.Stored) (int64, error) {
	size := volume.SizeBytes
	if from != nil {
		have := roundUp(from.SizeBytes)
		if size != 0 && size < have {
			return 0, api.Invalid("size_bytes", "%d is smaller than its %s", size, from.Kind).
				Allow("%d or more, or omit it to use the source's size", have).On(api.KindVolume, volume.ID)
		}
		size = max(size, have)
	}
	if size < 1 || size > api.VolumeSizeMax {
		return 0, api.Invalid("size_bytes", "invalid value %d", size).Allow("1 to %d", api.VolumeSizeMax).On(api.KindVolume, volume.ID)
	}
	return roundUp(size), nil
}

// GrowVolume implements plugins.Volumes.
func (s *Storage) GrowVolume(ctx context.Context, spec plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	var none plugins.Stored
	if err := plugins.CheckVolumeSize(id, sizeBytes); err != nil {
		return none, err
	}
	if err := plugins.CheckID(id); err != nil {
		return none, err
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return none, err
	}
	release, err := s.makes.Take(ctx, p.Name, id)
	if err != nil {
		return none, err
	}
	defer release()
	have, err := p.find(ctx, api.KindVolume, id)
	if err != nil || have.SizeBytes >= sizeBytes {
		return have, err
	}
	if err := p.checkSpace(ctx, volumeHead); err != nil {
		return none, err
	}
	if err := p.resize(ctx, volumePrefix+id, roundUp(sizeBytes)); err != nil {
		return none, fmt.Errorf("resize volume %s: %w", id, err)
	}
	s.logger.Info("volume resized", "id", id, "pool", p.Name, "size_bytes", sizeBytes)
	return p.find(ctx, api.KindVolume, id)
}

// CopyVolume implements plugins.Volumes.
func (s *Storage) CopyVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored, progress func(int)) (plugins.Stored, error) {
	var none plugins.Stored
	if err := volume.Check(); err != nil {
		return none, err
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return none, err
	}
	release, err := s.makes.Take(ctx, p.Name, volume.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(ctx, api.KindVolume, volume.ID); !missing(err) {
		return found, err
	}
	if volume.SizeBytes, err = sizeOf(volume, &from); err != nil {
		return none, err
	}
	need, err := s.img.Measure(ctx, from.Source, volume.Moment, api.FormatQCOW2)
	if err != nil {
		return none, fmt.Errorf("measure volume %s: %w", from.ID, err)
	}
	if err := p.checkSpace(ctx, need); err != nil {
		return none, err
	}
	ours, err := p.make(ctx, volumePrefix+volume.ID, func(ctx context.Context, name string) error {
		if _, err := p.rbd(ctx, "create", "--size", bytesArg(volume.SizeBytes), p.at(name)); err != nil {
			return err
		}
		return p.explain(s.img.ConvertToDevice(ctx, from.Source, volume.Moment, p.source(name), progress))
	})
	if err != nil {
		return none, fmt.Errorf("copy volume %s: %w", from.ID, err)
	}
	s.logger.Info("volume copied", "id", volume.ID, "pool", p.Name, "from", from.Source.Path, "size_bytes", volume.SizeBytes)
	return p.settled(ctx, volume, ours)
}
