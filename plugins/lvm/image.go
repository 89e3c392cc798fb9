package lvm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// ImportImage implements plugins.Storage. The image is judged as a file, and
// written to a thin volume as a disk.
func (s *Storage) ImportImage(ctx context.Context, spec plugins.PoolSpec, image plugins.ImageSpec, r io.Reader) (plugins.Stored, error) {
	var none plugins.Stored
	if err := errors.Join(checkID(image.ID), checkFormat(image.Format)); err != nil {
		return none, err
	}
	if image.SizeBytes < 1 || image.SizeBytes > api.ImageSizeMax {
		return none, api.Invalid("size_bytes", "invalid value %d", image.SizeBytes).Allow("1 to %d", api.ImageSizeMax).On(api.KindImage, image.ID)
	}
	p, release, err := s.claim(ctx, spec, image.ID)
	if err != nil {
		return none, err
	}
	defer release()
	found, c, err := p.find(ctx, api.KindImage, image.ID)
	if !missing(err) {
		return found, err
	}
	if err := p.checkSpace(c, image.SizeBytes); err != nil {
		return none, err
	}
	if err := p.takeIn(ctx, c, image, r); err != nil {
		if e, ok := errors.AsType[*api.Error](err); ok && e.Kind == "" {
			return none, e.On(api.KindImage, image.ID)
		}
		return none, fmt.Errorf("store image %s: %w", image.ID, err)
	}
	s.logger.Info("image stored", "id", image.ID, "pool", p.Name, "size_bytes", image.SizeBytes)
	found, _, err = p.find(ctx, api.KindImage, image.ID)
	return found, err
}

// takeIn receives the file of an image and makes a disk of it.
func (p *pool) takeIn(ctx context.Context, c content, image plugins.ImageSpec, r io.Reader) error {
	if err := os.MkdirAll(p.s.config.Dir, 0o700); err != nil {
		return fmt.Errorf("create the state directory for thin pools: %w", err)
	}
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
	return p.make(ctx, c, api.KindImage, image.ID, func(ctx context.Context, name string) error {
		if err := p.blank(ctx, name, roundUp(virtual)); err != nil {
			return err
		}
		return p.explain(p.s.img.ConvertToDevice(ctx, plugins.Source{Path: f.Name(), Format: image.Format}, "", p.source(name), nil))
	})
}

// OpenImage implements plugins.Storage: the file of an image is not kept, only
// the disk that it holds.
func (s *Storage) OpenImage(_ context.Context, spec plugins.PoolSpec, id string) (io.ReadCloser, error) {
	if err := checkID(id); err != nil {
		return nil, err
	}
	return nil, api.Errorf(api.CodeNotFound, "pool %s stores disks, not image files", spec.Name).On(api.KindImage, id)
}

// DeleteImage implements plugins.Storage. LVM would let it go while clones live;
// the others that are made of it are not to differ from them.
func (s *Storage) DeleteImage(ctx context.Context, spec plugins.PoolSpec, id string) error {
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return err
	}
	defer release()
	_, c, err := p.find(ctx, api.KindImage, id)
	if missing(err) {
		return p.dropLeftovers(ctx, c, id)
	}
	if err != nil {
		return err
	}
	for name, lv := range c.volumes {
		if clone, ours := strings.CutPrefix(name, volumePrefix); ours && lv.image == imagePrefix+id {
			return api.Errorf(api.CodeConflict, "volume %s is a linked clone of it", clone).On(api.KindImage, id).Do("delete that volume first")
		}
	}
	return p.drop(ctx, imagePrefix+id)
}

// claim opens the pool and takes the locks of objects in it.
func (s *Storage) claim(ctx context.Context, spec plugins.PoolSpec, ids ...string) (*pool, func(), error) {
	for _, id := range ids {
		if err := checkID(id); err != nil {
			return nil, nil, err
		}
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return nil, nil, err
	}
	release, err := s.lock(ctx, ids...)
	return p, release, err
}

// lock takes the locks of objects, in an order that is the same for all: two that
// each hold what the other one waits for would wait for ever. A lock knows no
// pool, since a disk names only its volume group.
func (s *Storage) lock(ctx context.Context, ids ...string) (release func(), err error) {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	var held []func()
	release = func() {
		for _, r := range slices.Backward(held) {
			r()
		}
	}
	for _, id := range slices.Compact(ids) {
		one, err := s.makes.Take(ctx, "", id)
		if err != nil {
			release()
			return nil, err
		}
		held = append(held, one)
	}
	return release, nil
}

// drop removes a logical volume; one that is gone is no error.
func (p *pool) drop(ctx context.Context, name string) error {
	if err := p.remove(ctx, name); err != nil && !missing(err) {
		return err
	}
	return nil
}
