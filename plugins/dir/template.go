package dir

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// makeLook is how often the growing file of an image is looked at.
const makeLook = time.Second

var _ plugins.Templates = (*Storage)(nil)

// MakeImage implements plugins.Templates.
func (s *Storage) MakeImage(ctx context.Context, spec plugins.PoolSpec, of plugins.VolumeAt, imageID string, progress func(int)) (plugins.MadeImage, error) {
	var none plugins.MadeImage
	if err := errors.Join(plugins.CheckID(of.ID), plugins.CheckID(imageID)); err != nil {
		return none, err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return none, err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, imageID)
	if err != nil {
		return none, err
	}
	defer release()
	found, err := p.find(api.KindImage, imageID)
	if api.CodeOf(err) == api.CodeNotFound {
		err = s.flatten(ctx, p, of, imageID, progress)
		if err == nil {
			found, err = p.find(api.KindImage, imageID)
		}
	}
	if err != nil {
		return none, err
	}
	sum, err := p.checksum(ctx, found)
	return plugins.MadeImage{Stored: found, SHA256: sum}, err
}

// flatten writes everything that the volume and its image hold into one file.
func (s *Storage) flatten(ctx context.Context, p *pool, of plugins.VolumeAt, imageID string, progress func(int)) error {
	unlock, err := p.lock(ctx, syscall.LOCK_SH) // nobody deletes the volume's image meanwhile
	if err != nil {
		return err
	}
	defer unlock()
	volume, need, err := s.toFlatten(ctx, p, of)
	if err != nil {
		return err
	}
	if err := p.checkSpace(need); err != nil {
		return err
	}
	err = p.store(api.KindImage, imageID, api.FormatQCOW2, "create image "+imageID, func(temp string) error {
		defer p.watchGrowth(temp, need, progress)()
		return s.img.ConvertToFile(ctx, volume.Source, of.Moment, api.FormatQCOW2, filepath.Join(p.Path, temp), nil)
	})
	if err != nil {
		return err
	}
	s.logger.Info("image created from volume", "id", imageID, "volume", of.ID, "pool", p.Name)
	return nil
}

// toFlatten is the volume that an image is made of, and how many bytes that takes
// at most.
func (s *Storage) toFlatten(ctx context.Context, p *pool, of plugins.VolumeAt) (volume plugins.Stored, need int64, err error) {
	if of.In != nil {
		need, err = s.img.Measure(ctx, of.In.Source, of.Moment, api.FormatQCOW2)
		return *of.In, need, err
	}
	if volume, err = p.find(api.KindVolume, of.ID); err != nil {
		return volume, 0, err
	}
	return volume, volume.UsedBytes + p.backingBytes(volume), nil
}

// backingBytes is what the image behind a volume takes; 0 without one.
func (p *pool) backingBytes(volume plugins.Stored) int64 {
	f, err := p.root.Open(filepath.Join(volumesDir, filepath.Base(volume.Source.Path)))
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }()
	head, err := readHead(f)
	if err != nil || head.backing == "" {
		return 0
	}
	info, err := p.root.Stat(filepath.Join(imagesDir, filepath.Base(head.backing)))
	if err != nil {
		return 0
	}
	return info.Size()
}

// watchGrowth tells how much of about that many bytes a file has, until stop.
func (p *pool) watchGrowth(name string, about int64, progress func(int)) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(makeLook)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			if info, err := p.root.Stat(name); err == nil {
				if stat, ok := info.Sys().(*syscall.Stat_t); ok {
					progress(int(min(99, 100*stat.Blocks*blockBytes/max(about, 1))))
				}
			}
		}
	}()
	return func() { close(done); <-ended }
}

func (p *pool) checksum(ctx context.Context, image plugins.Stored) (string, error) {
	f, err := p.root.OpenFile(filepath.Join(imagesDir, filepath.Base(image.Source.Path)), os.O_RDONLY, 0)
	if err != nil {
		return "", fmt.Errorf("read image %s: %w", image.ID, err)
	}
	defer func() { _ = f.Close() }()
	sum := sha256.New()
	phase := progress.Begin(ctx, "computing the checksum", image.FileBytes)
	defer phase.End()
	if _, err := copyWhile(ctx, io.MultiWriter(sum, phase), f); err != nil {
		return "", fmt.Errorf("read image %s: %w", image.ID, err)
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
