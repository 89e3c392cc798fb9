package rbd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// ImportImage implements plugins.Storage. The image is judged as a file of this
// machine, and written to Ceph as a disk.
func (s *Storage) ImportImage(ctx context.Context, spec plugins.PoolSpec, image plugins.ImageSpec, r io.Reader) (plugins.Stored, error) {
	var none plugins.Stored
	if err := errors.Join(plugins.CheckID(image.ID), plugins.CheckFormat(image.Format)); err != nil {
		return none, err
	}
	if image.SizeBytes < 1 || image.SizeBytes > api.ImageSizeMax {
		return none, api.Invalid("size_bytes", "invalid value %d", image.SizeBytes).Allow("1 to %d", api.ImageSizeMax).On(api.KindImage, image.ID)
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return none, err
	}
	release, err := s.makes.Take(ctx, p.Name, image.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(ctx, api.KindImage, image.ID); !missing(err) {
		return found, err
	}
	if err := p.checkSpace(ctx, image.SizeBytes); err != nil {
		return none, err
	}
	if err := p.takeIn(ctx, image, r); err != nil {
		if e, ok := errors.AsType[*api.Error](err); ok && e.Kind == "" {
			return none, e.On(api.KindImage, image.ID)
		}
		return none, fmt.Errorf("store image %s: %w", image.ID, err)
	}
	s.logger.Info("image stored", "id", image.ID, "pool", p.Name, "size_bytes", image.SizeBytes)
	return p.find(ctx, api.KindImage, image.ID)
}

// takeIn receives the file of an image and makes a disk of it.
func (p *pool) takeIn(ctx context.Context, image plugins.ImageSpec, r io.Reader) error {
	f, err := os.CreateTemp(p.s.config.Dir, plugins.ReceivedFiles)
	if err != nil {
		return fmt.Errorf("receive image: %w", err)
	}
	defer func() { _ = f.Close() }()
	defer func() { _ = os.Remove(f.Name()) }()
	virtual, err := p.s.img.ReceiveImage(ctx, f, image, r)
	if errors.Is(err, syscall.ENOSPC) {
		return api.Errorf(api.CodeLimit, "the file system of %s has no space to validate the image", p.s.config.Dir).
			Do("free %s on this node", api.FormatSize(image.SizeBytes))
	}
	if err != nil {
		return err
	}
	_, err = p.make(ctx, imagePrefix+image.ID, func(ctx context.Context, name string) error {
		if _, err := p.rbd(ctx, "create", "--size", bytesArg(roundUp(virtual)), p.at(name)); err != nil {
			return err
		}
		file := plugins.Source{Path: f.Name(), Format: image.Format}
		if err := p.s.img.ConvertToDevice(ctx, file, "", p.source(name), nil); err != nil {
			return p.explain(err)
		}
		if _, err := p.rbd(ctx, "snap", "create", "--no-progress", p.at(name)+"@"+baseSnapshot); err != nil {
			return err
		}
		_, err := p.rbd(ctx, "snap", "protect", p.at(name)+"@"+baseSnapshot)
		return err
	})
	return err
}

// settled is a volume that make has made.
func (p *pool) settled(ctx context.Context, volume plugins.VolumeSpec, ours bool) (plugins.Stored, error) {
	if !ours {
		return p.find(ctx, api.KindVolume, volume.ID)
	}
	return p.stored(api.KindVolume, volume.ID, volume.SizeBytes), nil
}

// make lets fill make an image under a name that nobody knows, and gives it its
// own. When another machine was faster theirs stays, which may differ from what
// was asked for here. A failure leaves nothing.
func (p *pool) make(ctx context.Context, name string, fill func(ctx context.Context, name string) error) (ours bool, err error) {
	temp := newPrefix + uuid.NewString()
	done, err := p.s.making.Begin(temp)
	if err != nil {
		return false, err
	}
	err = fill(ctx, temp)
	if err == nil {
		_, err = p.rbd(ctx, "rename", p.at(temp), p.at(name))
	}
	if err == nil {
		done(false)
		return true, nil
	}
	lost := api.CodeOf(err) == api.CodeConflict
	clean, cancel := apart(ctx)
	defer cancel()
	removed := p.remove(clean, temp)
	done(removed != nil)
	if _, there := p.info(clean, name); lost && there == nil {
		return false, removed
	}
	return false, either(err, removed)
}

// OpenImage implements plugins.Storage: the file of an image is not kept, only
// the disk that it holds.
func (s *Storage) OpenImage(_ context.Context, spec plugins.PoolSpec, id string) (io.ReadCloser, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	return nil, api.Errorf(api.CodeNotFound, "pool %s stores disks, not image files", spec.Name).On(api.KindImage, id)
}

// DeleteImage implements plugins.Storage.
func (s *Storage) DeleteImage(ctx context.Context, spec plugins.PoolSpec, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return err
	}
	release, err := s.makes.Take(ctx, p.Name, id)
	if err != nil {
		return err
	}
	defer release()
	unlock, err := s.makes.Take(ctx, p.Name, treeLock)
	if err != nil {
		return err
	}
	defer unlock()
	name := imagePrefix + id
	if _, err := p.find(ctx, api.KindImage, id); missing(err) {
		return p.removeBroken(ctx, name)
	} else if err != nil {
		return err
	}
	clones, err := p.clones(ctx, name, baseSnapshot)
	if err != nil && !missing(err) {
		return err
	}
	if len(clones) > 0 {
		return cloned(id, clones[0])
	}
	// Ceph itself refuses this while there is a clone, and clones from then on.
	if _, err := p.rbd(ctx, "snap", "unprotect", p.at(name)+"@"+baseSnapshot); err != nil {
		if code := api.CodeOf(err); code == api.CodeConflict {
			return cloned(id, "another volume")
		} else if code == api.CodeUnavailable {
			return err
		}
	}
	return p.discard(ctx, name)
}

func cloned(id, by string) error {
	return api.Errorf(api.CodeConflict, "volume %s is a linked clone of it", strings.TrimPrefix(by, volumePrefix)).On(api.KindImage, id).Do("delete that volume first")
}
