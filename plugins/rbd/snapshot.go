package rbd

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.DiskSnapshots = (*Storage)(nil)

// volumeAt is the pool and the image of a disk, whose source List told.
func (s *Storage) volumeAt(disk plugins.DiskSpec) (*pool, string, error) {
	in, namespace, image := disk.Source.RBDImage()
	id, ours := strings.CutPrefix(image, volumePrefix)
	if disk.Source.Kind != plugins.SourceRBD || !ours || plugins.CheckID(id) != nil || disk.Source.Ceph.Config == "" {
		return nil, "", api.Invalid("disks", "%s is %s, which is not a Ceph volume", disk.Name, disk.Source.Path)
	}
	file := filepath.Base(disk.Source.Ceph.Config)
	name := strings.TrimSuffix(strings.TrimPrefix(file, configPrefix), configSuffix)
	spec := plugins.PoolSpec{Name: name, RBD: &api.RBDPool{CephPool: in, Namespace: namespace}}
	return &pool{PoolSpec: spec, s: s, access: disk.Source.Ceph, in: strings.TrimSuffix(in+"/"+namespace, "/")}, image, nil
}

// SnapshotNames implements plugins.DiskSnapshots.
func (s *Storage) SnapshotNames(ctx context.Context, disk plugins.DiskSpec) ([]string, error) {
	p, image, err := s.volumeAt(disk)
	if err != nil {
		return nil, err
	}
	all, err := p.snapshots(ctx, image)
	if missing(err) {
		return nil, api.Errorf(api.CodeNotFound, "the volume of disk %s is not in pool %s", disk.Name, p.Name)
	}
	var names []string
	for _, found := range all {
		if name, ours := strings.CutPrefix(found.Name, plugins.MomentPrefix); ours {
			names = append(names, name)
		}
	}
	return names, err
}

// TakeDisk implements plugins.DiskSnapshots. It is one step of Ceph.
func (s *Storage) TakeDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, at string) error {
		_, err := p.rbd(ctx, "snap", "create", "--no-progress", at)
		return err
	})
}

// ApplyDisk implements plugins.DiskSnapshots. An interrupted one leaves a volume
// that is neither: it is to be repeated.
func (s *Storage) ApplyDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, at string) error {
		_, err := p.run(ctx, progress.UntilStalled, s.config.RBD, "rbd", "snap", "rollback", "--no-progress", at)
		return err
	})
}

// DropDisk implements plugins.DiskSnapshots. One that linked clones lie on becomes
// theirs, and goes with the last of them.
func (s *Storage) DropDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, at string) error {
		_, err := p.rbd(ctx, "snap", "rm", "--no-progress", at)
		if api.CodeOf(err) != api.CodeConflict {
			return err
		}
		unlock, err := s.makes.Take(ctx, p.Name, treeLock) // it is protected
		if err != nil {
			return err
		}
		defer unlock()
		image, snapshot, _ := strings.Cut(strings.TrimPrefix(at, p.in+"/"), "@")
		clones, err := p.clones(ctx, image, snapshot)
		if err != nil {
			return err
		}
		if len(clones) == 0 {
			return p.dropSnapshot(ctx, image, snapshot)
		}
		_, err = p.rbd(ctx, "snap", "rename", at, p.at(image)+"@"+clonePrefix+name)
		return err
	})
}

func (s *Storage) onSnapshot(ctx context.Context, disk plugins.DiskSpec, name string, do func(p *pool, at string) error) error {
	if err := plugins.CheckSnapshotName(name); err != nil {
		return err
	}
	p, image, err := s.volumeAt(disk)
	if err != nil {
		return err
	}
	release, err := s.makes.Take(ctx, p.Name, strings.TrimPrefix(image, volumePrefix))
	if err != nil {
		return err
	}
	defer release()
	return do(p, p.at(image)+"@"+plugins.MomentPrefix+name)
}
