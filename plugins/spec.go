package plugins

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/debvisor/debvisor/api"
)

// CheckID refuses, with CodeInvalid, what is no UUID in lower case: adapters make
// names of files of it.
func CheckID(id string) error {
	if !api.IsUUID(id) {
		return api.Invalid("id", "invalid value %q", id).Allow("a UUID in lower case")
	}
	return nil
}

// CheckFormat refuses, with CodeInvalid, a format that volumes and images cannot have.
func CheckFormat(format string) error {
	if format != api.FormatQCOW2 && format != api.FormatRaw {
		return api.Invalid("format", "invalid value %q", format).Allow("%s, %s", api.FormatQCOW2, api.FormatRaw)
	}
	return nil
}

// CheckVolumeSize refuses, with CodeInvalid, a size that no volume can have.
func CheckVolumeSize(id string, sizeBytes int64) error {
	if sizeBytes < 1 || sizeBytes > api.VolumeSizeMax {
		return api.Invalid("size_bytes", "invalid value %d", sizeBytes).Allow("1 to %d", api.VolumeSizeMax).On(api.KindVolume, id)
	}
	return nil
}

// Check refuses, with CodeInvalid, an image that no pool can hold, and one of
// less than sizeMin bytes: 0 where the size may be unknown.
func (i ImageSpec) Check(sizeMin int64) error {
	if i.Source != nil && i.Format == "" {
		i.Format = api.FormatRaw // the import detects it
	}
	if err := errors.Join(CheckID(i.ID), CheckFormat(i.Format)); err != nil {
		return err
	}
	if i.SizeBytes < sizeMin || i.SizeBytes > api.ImageSizeMax {
		return api.Invalid("size_bytes", "invalid value %d", i.SizeBytes).Allow("%d to %d", sizeMin, api.ImageSizeMax).On(api.KindImage, i.ID)
	}
	return nil
}

// Check refuses, with CodeInvalid, an ID or format that no volume can have.
func (v VolumeSpec) Check() error { return errors.Join(CheckID(v.ID), CheckFormat(v.Format)) }

// CheckLinked refuses, with CodeInvalid, what cannot be a linked clone of a source
// that is a file.
func (v VolumeSpec) CheckLinked(source string) error {
	if err := errors.Join(CheckID(v.ID), CheckID(source)); err != nil {
		return err
	}
	if v.Format != api.FormatQCOW2 || v.ID == source {
		return api.Invalid("format", "invalid value %q; a linked clone must be a separate qcow2 volume", v.Format).Allow(api.FormatQCOW2).
			On(api.KindVolume, v.ID)
	}
	if v.Moment != "" {
		return api.Invalid("moment", "is an internal snapshot of the source, which a linked clone cannot share").Allow("a full clone").
			On(api.KindVolume, v.ID)
	}
	return nil
}

// SizeOver is the size of the volume over what holds so many bytes: that, where
// the spec names none. A smaller one is CodeInvalid; below is what it lies over, for
// people.
func (v VolumeSpec) SizeOver(sizeBytes int64, below string) (int64, error) {
	if v.SizeBytes != 0 && v.SizeBytes < sizeBytes {
		return 0, api.Invalid("size_bytes", "%d is smaller than the %s", v.SizeBytes, below).
			Allow("%d or more, or omit it to use the %s's size", sizeBytes, below).On(api.KindVolume, v.ID)
	}
	size := max(v.SizeBytes, sizeBytes)
	return size, CheckVolumeSize(v.ID, size)
}

// MissingIn is the error for what a pool of this node does not have.
func MissingIn(pool PoolSpec, kind, id string) error {
	return api.Errorf(api.CodeNotFound, "is not in pool %s on this node", pool.Name).On(kind, id)
}

// NoSharing is the error for a volume of which no linked clone can be made.
func NoSharing(id string) error {
	return api.Errorf(api.CodeConflict, "is raw, so it cannot have linked clones").On(api.KindVolume, id).Do("create a full clone")
}

// PartBytes is how much of an image has arrived in its part in a folder; 0
// without one.
func PartBytes(ctx context.Context, root *os.Root, dir, id string) (int64, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	info, err := root.Stat(PartName(dir, id))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("find partial image %s: %w", id, err)
	}
	return info.Size(), nil
}
