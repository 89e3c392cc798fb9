package lvm

import (
	"context"
	"errors"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// CreateVolume implements plugins.Storage. A volume is a raw thin volume,
// whatever format is asked for; one of an image is a thin snapshot of it.
func (s *Storage) CreateVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	return s.build(ctx, spec, volume, volume.Image, func(p *pool, c content) (plugins.VolumeSpec, func(context.Context, string) error, error) {
		var image *plugins.Stored
		if volume.Image != "" {
			found, _, err := p.find(ctx, api.KindImage, volume.Image)
			if err != nil {
				return volume, nil, err
			}
			image = &found
		}
		sized, err := sizeOf(volume, image)
		if err == nil {
			err = p.checkSpace(c, volumeHead)
		}
		return sized, func(ctx context.Context, name string) error {
			if image == nil {
				return p.blank(ctx, name, sized.SizeBytes)
			}
			return p.snapshot(ctx, imagePrefix+volume.Image, name, imagePrefix+volume.Image, image.SizeBytes, sized.SizeBytes)
		}, err
	})
}

// CloneVolume implements plugins.Volumes.
func (s *Storage) CloneVolume(ctx context.Context, spec plugins.PoolSpec, source string, volume plugins.VolumeSpec) (plugins.Stored, error) {
	if err := checkID(source); err != nil {
		return plugins.Stored{}, err
	}
	if volume.ID == source {
		return plugins.Stored{}, api.Invalid("id", "is the ID of the source").Allow("another volume").On(api.KindVolume, volume.ID)
	}
	return s.build(ctx, spec, volume, source, func(p *pool, c content) (plugins.VolumeSpec, func(context.Context, string) error, error) {
		from, _, err := p.find(ctx, api.KindVolume, source)
		if err != nil {
			return volume, nil, err
		}
		origin := volumePrefix + source
		if volume.Moment != "" {
			origin = plugins.BlockMoment(source, volume.Moment)
		}
		if _, there := c.volumes[origin]; !there {
			return volume, nil, api.Errorf(api.CodeNotFound, "volume %s has no such snapshot", source).On(api.KindSnapshot, volume.Moment)
		}
		sized, err := sizeOf(volume, &from)
		if err == nil {
			err = p.checkSpace(c, volumeHead)
		}
		return sized, func(ctx context.Context, name string) error {
			return p.snapshot(ctx, origin, name, "", from.SizeBytes, sized.SizeBytes)
		}, err
	})
}

// CopyVolume implements plugins.Volumes.
func (s *Storage) CopyVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored, progress func(int)) (plugins.Stored, error) {
	return s.build(ctx, spec, volume, "", func(p *pool, c content) (plugins.VolumeSpec, func(context.Context, string) error, error) {
		sized, err := sizeOf(volume, &from)
		if err != nil {
			return volume, nil, err
		}
		need, err := s.img.Measure(ctx, from.Source, volume.Moment, api.FormatQCOW2)
		if err != nil {
			return volume, nil, fmt.Errorf("measure volume %s: %w", from.ID, err)
		}
		return sized, func(ctx context.Context, name string) error {
			if err := p.blank(ctx, name, sized.SizeBytes); err != nil {
				return err
			}
			return p.explain(s.img.ConvertToDevice(ctx, from.Source, volume.Moment, p.source(name), progress))
		}, p.checkSpace(c, need)
	})
}

// plan settles the size of a new volume and says what fills it.
type plan func(p *pool, c content) (sized plugins.VolumeSpec, fill func(ctx context.Context, name string) error, err error)

// build makes a volume as a plan says, or finds the one of that ID. What it
// shares content with, unless empty, stays as it is meanwhile.
func (s *Storage) build(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec, source string, how plan) (plugins.Stored, error) {
	var none plugins.Stored
	if err := errors.Join(checkID(volume.ID), checkFormat(volume.Format)); err != nil {
		return none, err
	}
	ids := []string{volume.ID}
	if source != "" {
		ids = append(ids, source)
	}
	p, release, err := s.claim(ctx, spec, ids...)
	if err != nil {
		return none, err
	}
	defer release()
	found, c, err := p.find(ctx, api.KindVolume, volume.ID)
	if !missing(err) {
		return found, err
	}
	sized, fill, err := how(p, c)
	if err != nil {
		return none, err
	}
	if err := p.make(ctx, c, api.KindVolume, volume.ID, fill); err != nil {
		return none, fmt.Errorf("create volume %s: %w", volume.ID, err)
	}
	s.logger.Info("volume created", "id", volume.ID, "pool", p.Name, "size_bytes", sized.SizeBytes, "image", volume.Image)
	found, _, err = p.find(ctx, api.KindVolume, volume.ID)
	return found, err
}

// sizeOf settles the size of a volume with or without something that it is made
// of.
func sizeOf(volume plugins.VolumeSpec, from *plugins.Stored) (plugins.VolumeSpec, error) {
	size := volume.SizeBytes
	if from != nil {
		have := roundUp(from.SizeBytes)
		if size != 0 && size < have {
			return volume, api.Invalid("size_bytes", "%d is smaller than its %s", size, from.Kind).
				Allow("%d or more, or omit it to use the source's size", have).On(api.KindVolume, volume.ID)
		}
		size = max(size, have)
	}
	if size < 1 || size > api.VolumeSizeMax {
		return volume, api.Invalid("size_bytes", "invalid value %d", size).Allow("1 to %d", api.VolumeSizeMax).On(api.KindVolume, volume.ID)
	}
	volume.SizeBytes = roundUp(size)
	return volume, nil
}

// GrowVolume implements plugins.Volumes. A guest may have the volume open; it
// hears of it through plugins.Disks.
func (s *Storage) GrowVolume(ctx context.Context, spec plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	var none plugins.Stored
	if sizeBytes < 1 || sizeBytes > api.VolumeSizeMax {
		return none, api.Invalid("size_bytes", "invalid value %d", sizeBytes).Allow("1 to %d", api.VolumeSizeMax).On(api.KindVolume, id)
	}
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return none, err
	}
	defer release()
	have, c, err := p.find(ctx, api.KindVolume, id)
	if err != nil || have.SizeBytes >= sizeBytes {
		return have, err
	}
	if err := p.checkSpace(c, volumeHead); err != nil {
		return none, err
	}
	if err := p.extend(ctx, volumePrefix+id, roundUp(sizeBytes)); err != nil {
		return none, fmt.Errorf("resize volume %s: %w", id, err)
	}
	s.logger.Info("volume resized", "id", id, "pool", p.Name, "size_bytes", sizeBytes)
	have, _, err = p.find(ctx, api.KindVolume, id)
	return have, err
}

// DeleteVolume implements plugins.Storage. Linked clones of it do not need it.
func (s *Storage) DeleteVolume(ctx context.Context, spec plugins.PoolSpec, id string) error {
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return err
	}
	defer release()
	_, c, err := p.find(ctx, api.KindVolume, id)
	if missing(err) {
		return p.dropLeftovers(ctx, c, id)
	}
	if err != nil {
		return err
	}
	if err := p.dropMoments(ctx, c, id); err != nil {
		return err
	}
	return p.drop(ctx, volumePrefix+id)
}
