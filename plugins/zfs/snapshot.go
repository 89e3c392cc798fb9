package zfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/internal/lib/writeback"
	"github.com/debvisor/debvisor/plugins"
)

const copyBytes = 8 * blockBytes // that a revert compares and writes at a time

// locate returns the pool and the ID of the volume behind a disk, and checks names of its snapshots.
func (s *Storage) locate(disk plugins.DiskSpec, snapshots ...string) (*pool, string, error) {
	zvol, ok := disk.Source.Zvol()
	root, name := path.Split(zvol)
	id, ours := idOf(name, volumePrefix)
	if !ok || !ours {
		return nil, "", api.Invalid("disks", "%s is %s, which is not a volume of a ZFS pool", disk.Name, disk.Source.Path)
	}
	for _, snapshot := range snapshots {
		if err := plugins.CheckSnapshotName(snapshot); err != nil {
			return nil, "", err
		}
	}
	root = strings.TrimSuffix(root, "/")
	p, err := s.open(plugins.PoolSpec{Name: root, ZFS: &api.ZFSPool{Dataset: root}})
	return p, id, err
}

// findDisk returns the volume behind a disk. It must have the snapshots, else the error is CodeNotFound.
func (s *Storage) findDisk(ctx context.Context, disk plugins.DiskSpec, snapshots ...string) (*pool, family, error) {
	p, id, err := s.locate(disk, snapshots...)
	if err != nil {
		return nil, family{}, err
	}
	f, err := p.find(ctx, api.KindVolume, id)
	for _, name := range snapshots {
		if _, ok := f.snapshot(snapshotPrefix + name); !ok && err == nil {
			err = noSnapshot(f, snapshotPrefix+name)
		}
	}
	return p, f, err
}

func noSnapshot(f family, suffix string) error {
	name := strings.TrimPrefix(suffix, snapshotPrefix)
	return api.Errorf(api.CodeNotFound, "zvol %s has no such snapshot", f.name).On(api.KindSnapshot, name)
}

// withDisk calls do with the volume behind a disk locked.
func (s *Storage) withDisk(ctx context.Context, disk plugins.DiskSpec, snapshot string, do func(p *pool, volume string) error) error {
	p, id, err := s.locate(disk, snapshot)
	if err != nil {
		return err
	}
	release, err := p.lock(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	return do(p, volumePrefix+id)
}

// snapshotNames lists the snapshots that TakeDisk took, the oldest first.
func (f family) snapshotNames() []string {
	var names []string
	for _, d := range f.snapshots {
		if name, ok := strings.CutPrefix(d.name, f.name+snapshotPrefix); ok && plugins.CheckSnapshotName(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// SnapshotNames implements plugins.DiskSnapshots.
func (s *Storage) SnapshotNames(ctx context.Context, disk plugins.DiskSpec) ([]string, error) {
	_, f, err := s.findDisk(ctx, disk)
	return f.snapshotNames(), err
}

// TakeDisk implements plugins.DiskSnapshots. The snapshot can be read when it returns.
func (s *Storage) TakeDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.withDisk(ctx, disk, name, func(p *pool, volume string) error { return p.snapshot(ctx, volume+snapshotPrefix+name) })
}

func (p *pool) snapshot(ctx context.Context, name string) error {
	if err := p.change(ctx, "snapshot", p.full(name)); err != nil {
		return err
	}
	return p.awaitDevice(ctx, name)
}

// DropDisk implements plugins.DiskSnapshots. A snapshot with clones stays under another name while they need it.
func (s *Storage) DropDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.withDisk(ctx, disk, name, func(p *pool, volume string) error {
		_, f, err := s.findDisk(ctx, disk, name)
		if err != nil {
			return err
		}
		snapshot, _ := f.snapshot(snapshotPrefix + name)
		if snapshot.cloned {
			return p.change(ctx, "rename", p.full(snapshot.name), p.full(volume+basePrefix+uuid.NewString()))
		}
		return p.destroy(ctx, snapshot.name)
	})
}

// ApplyDisk implements plugins.DiskSnapshots. zfs rollback would destroy all newer snapshots, so the blocks that changed
// since the snapshot are copied back. A volume that has grown keeps its size, and reads as zeros beyond the snapshot's.
func (s *Storage) ApplyDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.withDisk(ctx, disk, name, func(p *pool, volume string) error {
		_, f, err := s.findDisk(ctx, disk, name)
		if err != nil {
			return err
		}
		return p.withCurrent(ctx, f, func(current string) error {
			return p.explainWrite(ctx, p.copyBack(ctx, f.dataset, volume+snapshotPrefix+name, current))
		})
	})
}

// copyBack restores from a snapshot the ranges in which the current snapshot may differ from it.
func (p *pool) copyBack(ctx context.Context, volume dataset, snapshot, current string) error {
	changed, err := p.changes(ctx, volume, snapshot, current)
	if err != nil {
		return err
	}
	from, err := p.openDevice(ctx, snapshot, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	to, err := p.openDevice(ctx, volume.name, os.O_RDWR)
	if err != nil {
		return err
	}
	return finish(to, copyRanges(ctx, to, from, changed))
}

// copyRanges makes the ranges of one device equal to those of another.
func copyRanges(ctx context.Context, to, from *os.File, list []plugins.Range) error {
	phase := progress.Begin(ctx, "copying from the snapshot", ranges.Bytes(list))
	defer phase.End()
	paced := writeback.NewWriter(to)
	want, have, zeros := make([]byte, copyBytes), make([]byte, copyBytes), make([]byte, copyBytes)
	for _, r := range list {
		for at, end := r.Offset, r.Offset+r.Length; at < end; at += copyBytes {
			n := min(copyBytes, end-at)
			err := errors.Join(ctx.Err(), readAt(from, want[:n], at), readAt(to, have[:n], at))
			switch {
			case err != nil || bytes.Equal(want[:n], have[:n]):
			case bytes.Equal(want[:n], zeros[:n]):
				err = discard(to, at, n)
			default:
				_, err = paced.WriteAt(want[:n], at)
			}
			if err != nil {
				return fmt.Errorf("copy from %s: %w", from.Name(), err)
			}
			phase.Add(n)
		}
	}
	return nil
}

// readAt fills p, with zeros beyond the end of f.
func readAt(f *os.File, p []byte, at int64) error {
	n, err := f.ReadAt(p, at)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}
