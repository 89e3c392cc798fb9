package zfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// CreateVolume implements plugins.Storage. A volume is raw, whichever format is requested.
func (s *Storage) CreateVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	return s.buildVolume(ctx, spec, volume, volume.Image, func(p *pool, name string) error {
		if volume.Image == "" {
			if err := plugins.CheckVolumeSize(volume.ID, volume.SizeBytes); err != nil {
				return err
			}
			return p.create(ctx, name, volume.SizeBytes, newVolumeBytes)
		}
		image, err := p.find(ctx, api.KindImage, volume.Image)
		if err != nil {
			return err
		}
		return p.clone(ctx, image, imageSnapshot, name, volume)
	})
}

// CloneVolume implements plugins.Volumes.
func (s *Storage) CloneVolume(ctx context.Context, spec plugins.PoolSpec, from string, volume plugins.VolumeSpec) (plugins.Stored, error) {
	if err := plugins.CheckID(from); err != nil {
		return plugins.Stored{}, err
	}
	if volume.ID == from {
		return plugins.Stored{}, api.Invalid("id", "is the ID of the source").Allow("another volume").On(api.KindVolume, volume.ID)
	}
	return s.buildVolume(ctx, spec, volume, from, func(p *pool, name string) error {
		source, err := p.find(ctx, api.KindVolume, from)
		if err != nil {
			return err
		}
		if volume.Moment == "" {
			return p.clone(ctx, source, "", name, volume)
		}
		return p.clone(ctx, source, snapshotPrefix+volume.Moment, name, volume)
	})
}

// CopyVolume implements plugins.Volumes.
func (s *Storage) CopyVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored,
	progress func(int)) (plugins.Stored, error) {
	return s.buildVolume(ctx, spec, volume, "", func(p *pool, name string) error {
		size, err := sizeOver(volume, from.SizeBytes)
		if err != nil {
			return err
		}
		need, err := s.img.Measure(ctx, from.Source, volume.Moment, api.FormatQCOW2)
		if err != nil {
			return fmt.Errorf("measure volume %s: %w", from.ID, err)
		}
		if err := p.create(ctx, name, size, need); err != nil {
			return err
		}
		return p.convert(ctx, from.Source, volume.Moment, name, progress)
	})
}

// buildVolume locks the volume, and the object that it shares blocks with unless that is empty, and builds the volume.
func (s *Storage) buildVolume(ctx context.Context, spec plugins.PoolSpec, volume plugins.VolumeSpec, origin string,
	fill func(p *pool, name string) error) (plugins.Stored, error) {
	if err := volume.Check(); err != nil {
		return plugins.Stored{}, err
	}
	ids := []string{volume.ID}
	if origin != "" {
		ids = append(ids, origin)
	}
	p, release, err := s.claim(ctx, spec, ids...)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer release()
	return p.build(ctx, api.KindVolume, volume.ID, func(name string) error { return fill(p, name) })
}

// build finds a volume or image, or lets fill create it under a temporary name. The caller has locked the ID.
func (p *pool) build(ctx context.Context, kind, id string, fill func(name string) error) (plugins.Stored, error) {
	found, err := p.usable(ctx, kind, id)
	if !missing(err) {
		return found, err
	}
	temporary := newPrefix + id
	if err := p.destroy(ctx, temporary); err != nil {
		return plugins.Stored{}, err
	}
	err = fill(temporary)
	if err == nil { // udev misses a rename that happens before it has seen the device
		err = p.awaitDevice(ctx, temporary)
	}
	if err == nil {
		err = p.change(ctx, "rename", p.full(temporary), p.full(nameOf(kind, id)))
	}
	if err != nil {
		return plugins.Stored{}, errors.Join(err, p.destroy(context.WithoutCancel(ctx), temporary))
	}
	p.s.config.Logger.Info("zvol created", "kind", kind, "id", id, "pool", p.Name)
	return p.usable(ctx, kind, id)
}

// create creates a sparse zvol that reads as zeros, if the pool has room for needBytes.
func (p *pool) create(ctx context.Context, name string, sizeBytes, needBytes int64) error {
	if err := p.checkSpace(ctx, needBytes); err != nil {
		return err
	}
	return p.change(ctx, "create", "-s", "-b", strconv.Itoa(blockBytes), "-V", strconv.FormatInt(roundUp(sizeBytes), 10), p.full(name))
}

func (p *pool) convert(ctx context.Context, from plugins.Source, moment, name string, progress func(int)) error {
	f, err := p.openDevice(ctx, name, os.O_RDONLY) // qemu-img would not retry a first open
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return p.explainWrite(ctx, p.s.img.ConvertToDevice(ctx, from, moment, p.source(name), progress))
}

// clone creates a linked clone of a snapshot of source or, if snapshot is empty, of its current content.
func (p *pool) clone(ctx context.Context, source family, snapshot, name string, volume plugins.VolumeSpec) error {
	origin := source.dataset
	if snapshot != "" {
		var ok bool
		if origin, ok = source.snapshot(snapshot); !ok {
			return noSnapshot(source, snapshot)
		}
	}
	size, err := sizeOver(volume, source.sizeBytes)
	if err != nil {
		return err
	}
	if err := p.checkSpace(ctx, newVolumeBytes); err != nil {
		return err
	}
	release, err := p.s.locks.Take(ctx, p.root, originsLock)
	if err != nil {
		return err
	}
	defer release()
	if snapshot == "" {
		origin.name += basePrefix + uuid.NewString()
		if err := p.change(ctx, "snapshot", p.full(origin.name)); err != nil {
			return err
		}
	}
	if err := p.change(ctx, "clone", p.full(origin.name), p.full(name)); err != nil || size <= origin.sizeBytes {
		return err
	}
	return p.resize(ctx, name, size)
}

func (p *pool) resize(ctx context.Context, name string, sizeBytes int64) error {
	return p.change(ctx, "set", "volsize="+strconv.FormatInt(roundUp(sizeBytes), 10), p.full(name))
}

func roundUp(bytes int64) int64 { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

// sizeOver is the size of a volume that starts with the content of a source. A size that rounds up to the source's is enough.
func sizeOver(volume plugins.VolumeSpec, sourceBytes int64) (int64, error) {
	if volume.SizeBytes > 0 && volume.SizeBytes < sourceBytes && roundUp(volume.SizeBytes) >= sourceBytes {
		return sourceBytes, nil
	}
	return volume.SizeOver(sourceBytes, "source")
}

// GrowVolume implements plugins.Volumes. A guest may have the volume open.
func (s *Storage) GrowVolume(ctx context.Context, spec plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	if err := plugins.CheckVolumeSize(id, sizeBytes); err != nil {
		return plugins.Stored{}, err
	}
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer release()
	have, err := p.usable(ctx, api.KindVolume, id)
	if err != nil || have.SizeBytes >= sizeBytes {
		return have, err
	}
	if err := p.checkSpace(ctx, newVolumeBytes); err != nil {
		return plugins.Stored{}, err
	}
	if err := p.resize(ctx, volumePrefix+id, sizeBytes); err != nil {
		return plugins.Stored{}, fmt.Errorf("resize volume %s: %w", id, err)
	}
	return p.usable(ctx, api.KindVolume, id)
}
