package zfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// ImportImage implements plugins.Storage. The image is checked as a file, and stored as a raw disk.
func (s *Storage) ImportImage(ctx context.Context, spec plugins.PoolSpec, image plugins.ImageSpec, r io.Reader) (plugins.Stored, error) {
	if err := image.Check(1); err != nil {
		return plugins.Stored{}, err
	}
	p, release, err := s.claim(ctx, spec, image.ID)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer release()
	return p.build(ctx, api.KindImage, image.ID, func(name string) error {
		if err := p.checkSpace(ctx, image.SizeBytes); err != nil {
			return err
		}
		if err := p.receiveImage(ctx, name, image, r); err != nil {
			return err
		}
		return p.change(ctx, "snapshot", p.full(name+imageSnapshot))
	})
}

func (p *pool) receiveImage(ctx context.Context, name string, image plugins.ImageSpec, r io.Reader) error {
	dir := p.s.config.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("receive image %s: %w", image.ID, err)
	}
	f, err := os.CreateTemp(dir, plugins.ReceivedFiles)
	if err != nil {
		return fmt.Errorf("receive image %s: %w", image.ID, err)
	}
	defer func() { _, _ = f.Close(), os.Remove(f.Name()) }()
	virtualBytes, err := p.s.img.ReceiveImage(ctx, f, image, r)
	if errors.Is(err, syscall.ENOSPC) {
		return api.Errorf(api.CodeLimit, "the file system of %s has no room to check the image", dir).On(api.KindImage, image.ID).
			Do("free %s on this node", api.FormatSize(image.SizeBytes))
	}
	if err != nil {
		return err
	}
	if err := p.create(ctx, name, virtualBytes, image.SizeBytes); err != nil {
		return err
	}
	return p.convert(ctx, plugins.Source{Path: f.Name(), Format: image.Format}, "", name, nil)
}

// OpenImage implements plugins.Storage. It always fails: only the disk inside an image is kept, not its file.
func (s *Storage) OpenImage(_ context.Context, spec plugins.PoolSpec, id string) (io.ReadCloser, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	return nil, api.Errorf(api.CodeNotFound, "pool %s stores disks, not image files", spec.Name).On(api.KindImage, id)
}
