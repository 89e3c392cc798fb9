package backupstore

import (
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// CopyFrom copies a backup from another store and commits it with the same ID, name, time and metadata. If both stores
// hold an earlier backup of a disk, it reads only the blocks that differ. Repeating it is harmless.
func (r *Repo) CopyFrom(ctx context.Context, from *Repo, id string) (total Stats, err error) {
	m, err := from.Manifest(ctx, id)
	if err != nil {
		return total, err
	}
	relatives, err := r.relatives(ctx, from, m)
	if err != nil {
		return total, err
	}
	copies := slices.Clone(m.contents())
	for i, disk := range copies {
		source := from.ReadDisk(ctx, disk)
		var view plugins.DiskView = source
		var options WriteOptions
		if relative, ok := relatives[disk.Lineage]; ok && relative.source.SizeBytes == disk.SizeBytes {
			view, options.Parent = difference{source, from.ReadDisk(ctx, relative.source)}, &relative.copied
		}
		copied, stats, err := r.WriteDisk(ctx, disk.Name, view, options)
		if total.add(stats); err != nil {
			return total, err
		}
		copies[i].Root = copied.Root
	}
	if m.Disks = copies[:len(m.Disks)]; m.State != nil {
		m.State = &copies[len(m.Disks)]
	}
	return total, r.Commit(ctx, m)
}

// relative is one disk in two stores. Its blocks have different names in each.
type relative struct {
	source, copied Disk
	distance       time.Duration // from the backup that is being copied
}

// relatives finds, by lineage, the disks of the backups in both stores that are closest in time to m.
func (r *Repo) relatives(ctx context.Context, from *Repo, m *Manifest) (map[string]relative, error) {
	here, err := r.listManifests(ctx, "")
	if err != nil {
		return nil, err
	}
	there, err := from.listManifests(ctx, "")
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(there, func(id string, _ []uint32) bool { return here[id] == nil })
	found := map[string]relative{}
	return found, from.eachManifest(ctx, there, func(id string, other *Manifest, damage error) error {
		if damage != nil {
			return nil
		}
		distance := other.Time.Sub(m.Time).Abs()
		for i, disk := range other.Disks {
			related := func(d Disk) bool {
				return d.Lineage != "" && d.Lineage == disk.Lineage && d.SizeBytes == disk.SizeBytes
			}
			if best, ok := found[disk.Lineage]; ok && best.distance <= distance || !slices.ContainsFunc(m.Disks, related) {
				continue
			}
			copied, err := r.readManifest(ctx, id, here[id])
			if err != nil && !unreadableParent(err) {
				return except(err, api.CodeNotFound)
			}
			if err == nil && copied.Time.Equal(other.Time) && i < len(copied.Disks) && related(copied.Disks[i]) {
				found[disk.Lineage] = relative{disk, copied.Disks[i], distance}
			}
		}
		return nil
	})
}

// difference is a disk of a backup that tracks its changes since another backup in the same store.
type difference struct {
	*Reader
	since *Reader
}

func (difference) Untracked() string { return "" }

func (d difference) Changed(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	ranges, err := d.ranges(within, func(block int64) (bool, error) {
		now, err := d.name(ctx, block)
		if err != nil {
			return false, err
		}
		before, err := d.since.name(ctx, block)
		return now != before, err
	})
	if unreadableParent(err) {
		return []plugins.Range{within}, nil
	}
	return ranges, err
}

// Update turns a copy of the disk since into a copy of this one, by writing the blocks that differ. since is a disk in the
// same store; with nil, all blocks are written. Repeating it after a failure is harmless.
func (d *Reader) Update(ctx context.Context, w io.WriterAt, since *Reader) error {
	return d.UpdateRange(ctx, w, since, plugins.Range{Length: d.Size()})
}

// UpdateRange is Update for a part of the disk.
func (d *Reader) UpdateRange(ctx context.Context, w io.WriterAt, since *Reader, within plugins.Range) error {
	const window = 16384 * blockBytes
	var view plugins.DiskView = d
	if since != nil && since.Size() == d.Size() {
		if view = (difference{d, since}); since.disk.Root == d.disk.Root {
			return nil
		}
	}
	s := d.r.scratch.Get().(*scratch)
	defer d.r.scratch.Put(s)
	buffer := s.plain[:blockBytes]
	limit := min(d.Size(), within.Offset+within.Length)
	for at := within.Offset; at < limit; at += window {
		ranges, err := view.Changed(ctx, plugins.Range{Offset: at, Length: min(window, limit-at)})
		if err != nil {
			return err
		}
		for _, r := range ranges {
			for offset, end := r.Offset, r.Offset+r.Length; offset < end; offset += int64(len(buffer)) {
				part := buffer[:min(int64(len(buffer)), end-offset)]
				if n, err := d.ReadAt(part, offset); n < len(part) {
					return err
				}
				if _, err := w.WriteAt(part, offset); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
