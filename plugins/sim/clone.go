package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Volumes = (*Storage)(nil)

// GrowVolume implements plugins.Volumes.
func (s *Storage) GrowVolume(ctx context.Context, pool plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	var none plugins.Stored
	if err := errors.Join(plugins.CheckID(id), plugins.CheckVolumeSize(id, sizeBytes)); err != nil {
		return none, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return none, err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, id)()
	found, err := findVolume(root, pool, id)
	if err != nil || found.SizeBytes >= sizeBytes {
		return found, err
	}
	if err := s.checkSpace(ctx, pool, 0); err != nil {
		return none, err
	}
	record, err := readVolume(root, filepath.Base(found.Source.Path))
	if err != nil {
		return none, err
	}
	record.SizeBytes = sizeBytes
	if err := putVolume(root, record); err != nil {
		return none, err
	}
	return findVolume(root, pool, id)
}

// CloneVolume implements plugins.Volumes.
func (s *Storage) CloneVolume(ctx context.Context, pool plugins.PoolSpec, source string, volume plugins.VolumeSpec) (plugins.Stored, error) {
	shares := pool.RBD != nil || pool.LVM != nil || pool.ZFS != nil // what a raw volume holds
	if err := volume.CheckLinked(source); err != nil && !shares {
		return plugins.Stored{}, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer func() { _ = root.Close() }()
	from, err := findVolume(root, pool, source)
	if err != nil {
		return plugins.Stored{}, err
	}
	if from.Source.Format != api.FormatQCOW2 && !shares {
		return plugins.Stored{}, plugins.NoSharing(source)
	}
	return s.duplicate(ctx, pool, volume, from, true)
}

// CopyVolume implements plugins.Volumes.
func (s *Storage) CopyVolume(ctx context.Context, pool plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored, progress func(int)) (plugins.Stored, error) {
	if _, err := os.Stat(from.Source.Path); err != nil {
		return plugins.Stored{}, fmt.Errorf("copy volume %s: %w", from.ID, err)
	}
	if progress != nil {
		progress(50)
	}
	return s.duplicate(ctx, pool, volume, from, false)
}

func (s *Storage) duplicate(ctx context.Context, pool plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored, linked bool) (plugins.Stored, error) {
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
	size, err := volume.SizeOver(from.SizeBytes, "source")
	if err != nil {
		return none, err
	}
	if err := s.checkSpace(ctx, pool, 0); err != nil {
		return none, err
	}
	record := volumeRecord{Note: volumeNote, ID: volume.ID, Format: volume.Format, SizeBytes: size, Source: from.ID, Linked: linked}
	record.Block = playsBlockPool(pool)
	record.content, err = copyContent(ctx, filepath.Join(pool.Path, volumesDir, volume.ID+"."+volume.Format), from, volume.Moment)
	if err != nil {
		return none, err
	}
	if err := putVolume(root, record); err != nil {
		return none, err
	}
	return findVolume(root, pool, volume.ID)
}

// copyContent gives the volume at a path the content of another volume, or of an image. As in CreateVolume, an image that
// cannot be decoded leaves it blank.
func copyContent(ctx context.Context, path string, from plugins.Stored, moment string) (content, error) {
	if from.Kind != api.KindImage {
		held, file, err := contentAt(from.Source.Path, moment)
		if err != nil {
			return content{}, err
		}
		return adoptContent(path, held, file)
	}
	if from.Source.Format != api.FormatQCOW2 {
		return adoptContent(path, content{}, from.Source.Path)
	}
	decoded, err := imageContent(ctx, path, from.Source.Path)
	if errors.Is(err, errors.ErrUnsupported) {
		return content{}, nil
	}
	return decoded, err
}

// growFile makes the volume of a simulated guest's disk larger, by its path.
func growFile(path string, sizeBytes int64) error {
	return alterVolume(path, func(v *volumeRecord) error {
		v.SizeBytes = max(v.SizeBytes, sizeBytes)
		return nil
	})
}
