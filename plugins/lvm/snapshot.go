package lvm

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const uuidLength = 36 // of its text

var _ plugins.DiskSnapshots = (*Storage)(nil)

// volumeAt is the pool and the ID of a disk, whose source List told.
func (s *Storage) volumeAt(ctx context.Context, disk plugins.DiskSpec) (*pool, content, string, error) {
	dir, name := filepath.Split(disk.Source.Path)
	id, ours := strings.CutPrefix(name, volumePrefix)
	group, device := strings.CutPrefix(filepath.Clean(dir), "/dev/")
	if disk.Source.Kind != plugins.SourceBlock || !ours || !device || checkID(id) != nil || strings.Contains(group, "/") {
		return nil, content{}, "", api.Invalid("disks", "%s is %s, which is not a thin pool volume", disk.Name, disk.Source.Path)
	}
	p := &pool{PoolSpec: plugins.PoolSpec{Name: group}, s: s, group: group}
	c, err := p.look(ctx)
	lv, there := c.volumes[name]
	p.thin = lv.thin
	if err == nil && !there {
		err = api.Errorf(api.CodeNotFound, "the volume of disk %s is not in volume group %s of this node", disk.Name, group)
	}
	return p, c, id, err
}

// moments names the snapshots of a volume, the oldest first.
func (c content) moments(id string) []string {
	var names []string
	for lv := range c.volumes {
		if name, ours := momentOf(lv, id); ours {
			names = append(names, name)
		}
	}
	at := func(name string) logical { return c.volumes[plugins.BlockMoment(id, name)] }
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(at(a).made.Compare(at(b).made), cmp.Compare(a, b)) })
	return names
}

// momentOf is the name of the snapshot that a logical volume is of a volume.
func momentOf(lv, id string) (name string, ours bool) {
	if name, ours = strings.CutPrefix(lv, plugins.MomentPrefix); !ours {
		return "", false
	}
	return strings.CutSuffix(name, "-"+id)
}

// momentOfAny reports whether a logical volume is a snapshot of a volume that is
// there.
func (c content) momentOfAny(lv string) bool {
	if len(lv) <= uuidLength {
		return false
	}
	id := lv[len(lv)-uuidLength:]
	_, there := c.volumes[volumePrefix+id]
	name, ours := momentOf(lv, id)
	return there && ours && plugins.CheckSnapshotName(name) == nil
}

// SnapshotNames implements plugins.DiskSnapshots.
func (s *Storage) SnapshotNames(ctx context.Context, disk plugins.DiskSpec) ([]string, error) {
	_, c, id, err := s.volumeAt(ctx, disk)
	if err != nil {
		return nil, err
	}
	return c.moments(id), nil
}

// TakeDisk implements plugins.DiskSnapshots. It is one step of LVM.
func (s *Storage) TakeDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, _ content, id, moment string) error {
		return p.snapshot(ctx, volumePrefix+id, moment, "", 0, 0)
	})
}

// ApplyDisk implements plugins.DiskSnapshots: a snapshot of the snapshot takes
// the place of the volume, and is made of the same image. Between the two steps
// of that the volume has no name, and whoever looks at the group first gives it
// to the new one.
func (s *Storage) ApplyDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, c content, id, moment string) error {
		if _, there := c.volumes[moment]; !there {
			return api.Errorf(api.CodeNotFound, "disk %s has no such snapshot", disk.Name).On(api.KindSnapshot, name)
		}
		if err := p.snapshot(ctx, moment, backPrefix+id, c.volumes[volumePrefix+id].image, 0, 0); err != nil {
			return err
		}
		if err := p.change(ctx, "lvrename", p.group, volumePrefix+id, formerPrefix+id); err != nil {
			return errors.Join(err, p.drop(context.WithoutCancel(ctx), backPrefix+id))
		}
		if err := p.change(context.WithoutCancel(ctx), "lvrename", p.group, backPrefix+id, volumePrefix+id); err != nil && !missing(err) {
			return err
		}
		return p.drop(context.WithoutCancel(ctx), formerPrefix+id)
	})
}

// DropDisk implements plugins.DiskSnapshots. What else lies on the snapshot does
// not need it.
func (s *Storage) DropDisk(ctx context.Context, disk plugins.DiskSpec, name string) error {
	return s.onSnapshot(ctx, disk, name, func(p *pool, _ content, _, moment string) error { return p.remove(ctx, moment) })
}

func (s *Storage) onSnapshot(ctx context.Context, disk plugins.DiskSpec, name string, do func(p *pool, c content, id, moment string) error) error {
	if err := plugins.CheckSnapshotName(name); err != nil {
		return err
	}
	id := strings.TrimPrefix(filepath.Base(disk.Source.Path), volumePrefix)
	release, err := s.lock(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	p, c, id, err := s.volumeAt(ctx, disk)
	if err != nil {
		return err
	}
	// The volume has its name, so what a killed ApplyDisk left is needed no more.
	if err := p.dropLeftovers(ctx, c, id); err != nil {
		return err
	}
	return do(p, c, id, plugins.BlockMoment(id, name))
}

// torn names what is to be each volume that an ApplyDisk left without a name, by
// ID: the one that takes its place or, where that is gone, what it was.
func (c content) torn() map[string]string {
	whole := map[string]string{}
	for name := range c.volumes {
		id, former := strings.CutPrefix(name, formerPrefix)
		if _, named := c.volumes[volumePrefix+id]; !former || named {
			continue
		}
		whole[id] = name
		if _, back := c.volumes[backPrefix+id]; back {
			whole[id] = backPrefix + id
		}
	}
	return whole
}

// dropMoments removes the snapshots of a volume that is to go, and what was left
// when it was put back.
func (p *pool) dropMoments(ctx context.Context, c content, id string) error {
	for _, name := range c.moments(id) {
		if err := p.drop(ctx, plugins.BlockMoment(id, name)); err != nil {
			return err
		}
	}
	return p.dropLeftovers(ctx, c, id)
}

// leftovers names what killed calls left, as far as that can be told without the
// lock of the object. Of what was being made, abandoned tells whether its maker has
// ended.
func (c content) leftovers(now time.Time, abandoned func(name string) bool) []string {
	var names []string
	torn := c.torn()
	for name, lv := range c.volumes {
		for _, prefix := range []string{newPrefix, backPrefix, formerPrefix} {
			id, ours := strings.CutPrefix(name, prefix)
			_, named := c.volumes[volumePrefix+id]
			if ours && checkID(id) == nil && torn[id] != name && (named || now.Sub(lv.made) >= leftoverAge || abandoned(name)) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// sweep removes a leftover, if it still is one when nobody works on its object.
func (p *pool) sweep(ctx context.Context, name string) error {
	wait, cancel := context.WithTimeout(ctx, sweepWait)
	defer cancel()
	release, err := p.s.lock(wait, name[len(name)-uuidLength:])
	if err != nil {
		return err
	}
	defer release()
	c, err := p.look(ctx)
	if err != nil || !slices.Contains(c.leftovers(time.Now(), p.s.making.Abandoned), name) {
		return err
	}
	if err := p.drop(ctx, name); err != nil {
		return err
	}
	p.s.making.Forget(name)
	p.s.logger.Info("removed leftover of an interrupted write", "pool", p.Name, "volume", name)
	return nil
}

// dropLeftovers removes what killed calls left of an object. The caller holds its
// lock.
func (p *pool) dropLeftovers(ctx context.Context, c content, id string) error {
	for _, name := range []string{newPrefix + id, backPrefix + id, formerPrefix + id} {
		if _, there := c.volumes[name]; !there {
			continue
		}
		if err := p.drop(ctx, name); err != nil {
			return err
		}
	}
	p.s.making.Forget(newPrefix + id)
	return nil
}
