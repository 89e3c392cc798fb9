package rbd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// treeLock is held while it changes who lies on whom.
const treeLock = "tree"

// CloneVolume implements plugins.Volumes: the clone lies on a protected
// snapshot of its source, which is named by the clone's ID, or on that of a VM.
func (s *Storage) CloneVolume(ctx context.Context, spec plugins.PoolSpec, source string, volume plugins.VolumeSpec) (plugins.Stored, error) {
	var none plugins.Stored
	if err := errors.Join(plugins.CheckID(volume.ID), plugins.CheckID(source), plugins.CheckFormat(volume.Format)); err != nil {
		return none, err
	}
	if volume.ID == source {
		return none, api.Invalid("id", "is the ID of the source").Allow("another volume").On(api.KindVolume, volume.ID)
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return none, err
	}
	release, err := s.makes.Take(ctx, p.Name, volume.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(ctx, api.KindVolume, volume.ID); !missing(err) {
		return found, err
	}
	unlock, err := s.makes.Take(ctx, p.Name, treeLock)
	if err != nil {
		return none, err
	}
	defer unlock()
	from, err := p.find(ctx, api.KindVolume, source)
	if err != nil {
		return none, err
	}
	if volume.SizeBytes, err = sizeOf(volume, &from); err != nil {
		return none, err
	}
	if err := p.checkSpace(ctx, volumeHead); err != nil {
		return none, err
	}
	ours, err := false, error(nil)
	if volume.Moment == "" {
		ours, err = p.cloneOf(ctx, from, volume)
	} else {
		ours, err = p.cloneAt(ctx, from, volume, plugins.MomentPrefix+volume.Moment)
	}
	if err != nil {
		return none, fmt.Errorf("clone volume %s: %w", source, err)
	}
	s.logger.Info("volume cloned", "id", volume.ID, "source", source, "pool", p.Name)
	return p.settled(ctx, volume, ours)
}

func (p *pool) cloneOf(ctx context.Context, from plugins.Stored, volume plugins.VolumeSpec) (ours bool, err error) {
	of, snapshot := volumePrefix+from.ID, clonePrefix+volume.ID
	take := func() error {
		_, err := p.rbd(ctx, "snap", "create", "--no-progress", p.at(of)+"@"+snapshot)
		return err
	}
	err = take()
	if api.CodeOf(err) == api.CodeConflict { // one that an interrupted call left may be older than the source
		if _, err = p.clones(ctx, of, snapshot); err == nil {
			err = p.dropSnapshot(ctx, of, snapshot)
		}
		if err == nil || missing(err) {
			err = take()
		}
	}
	if err != nil {
		return false, err
	}
	if ours, err = p.cloneAt(ctx, from, volume, snapshot); err == nil {
		return ours, nil
	}
	clean, cancel := apart(ctx)
	defer cancel()
	dropped := p.dropSnapshot(clean, of, snapshot)
	if missing(dropped) {
		dropped = nil
	}
	return false, either(err, dropped)
}

// cloneAt makes a clone of what a volume held at one of its snapshots.
func (p *pool) cloneAt(ctx context.Context, from plugins.Stored, volume plugins.VolumeSpec, snapshot string) (ours bool, err error) {
	of := volumePrefix + from.ID
	_, err = p.rbd(ctx, "snap", "protect", p.at(of)+"@"+snapshot)
	if err != nil && api.CodeOf(err) != api.CodeConflict { // it is protected already
		return false, err
	}
	return p.make(ctx, volumePrefix+volume.ID, func(ctx context.Context, name string) error {
		return p.clone(ctx, of, snapshot, name, from.SizeBytes, volume.SizeBytes)
	})
}

// children names the images that lie on a snapshot.
func (p *pool) children(ctx context.Context, name, snapshot string) ([]string, error) {
	out, err := p.rbd(ctx, "children", "--format", "json", p.at(name)+"@"+snapshot)
	if err != nil {
		return nil, err
	}
	found, err := readAnswer[[]entry](out)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, f := range found {
		names = append(names, f.Image)
	}
	return names, nil
}

// clones names what lies on a snapshot. What calls left on it that died while
// they made or removed it is removed, unless somebody has it open: Ceph refuses
// that. Nobody may be about to make something of the snapshot, and the caller
// holds treeLock.
func (p *pool) clones(ctx context.Context, name, snapshot string) ([]string, error) {
	children, err := p.children(ctx, name, snapshot)
	if err != nil {
		return nil, err
	}
	var stay []string
	for _, child := range children {
		if !strings.HasPrefix(child, newPrefix) && !strings.HasPrefix(child, gonePrefix) {
			stay = append(stay, child)
			continue
		}
		if err := p.remove(ctx, child); err != nil {
			return nil, err
		}
		p.s.logger.Info("removed leftover of an interrupted write", "pool", p.Name, "image", child)
	}
	return stay, nil
}

// snapshot is what "rbd snap ls" says of one.
type snapshot struct {
	Name string `json:"name"`
	Made string `json:"timestamp"`
}

// snapshots are those of an image.
func (p *pool) snapshots(ctx context.Context, name string) ([]snapshot, error) {
	out, err := p.rbd(ctx, "snap", "ls", "--format", "json", p.at(name))
	if err != nil {
		return nil, err
	}
	return readAnswer[[]snapshot](out)
}

// dropSnapshot removes a snapshot that nothing lies on. One that is not
// protected is unprotected in vain.
func (p *pool) dropSnapshot(ctx context.Context, name, snapshot string) error {
	at := p.at(name) + "@" + snapshot
	if _, err := p.rbd(ctx, "snap", "unprotect", at); api.CodeOf(err) == api.CodeConflict || missing(err) {
		return err
	}
	_, err := p.rbd(ctx, "snap", "rm", "--no-progress", at)
	return err
}

// DeleteVolume implements plugins.Storage. One that linked clones lie on stays
// under another name until the last of them is gone.
func (s *Storage) DeleteVolume(ctx context.Context, spec plugins.PoolSpec, id string) error {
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
	if _, err := p.find(ctx, api.KindVolume, id); missing(err) {
		return p.removeBroken(ctx, volumePrefix+id)
	} else if err != nil {
		return err
	}
	return p.discard(ctx, volumePrefix+id)
}

// discard takes an image away from its name at once, and then removes it and
// every base that only it needed.
func (p *pool) discard(ctx context.Context, name string) error {
	for name != "" {
		d, err := p.info(ctx, name)
		if missing(err) {
			return nil
		}
		if err != nil {
			return err
		}
		needed, err := p.bare(ctx, name)
		if err != nil {
			return err
		}
		if needed {
			if strings.HasPrefix(name, basePrefix) {
				return nil
			}
			_, err := p.rbd(ctx, "rename", p.at(name), p.at(basePrefix+uuid.NewString()))
			return err
		}
		gone := name
		if !strings.HasPrefix(name, gonePrefix) {
			gone = gonePrefix + uuid.NewString()
			if _, err := p.rbd(ctx, "rename", p.at(name), p.at(gone)); err != nil {
				return err
			}
		}
		if err := p.remove(ctx, gone); err != nil {
			p.sweepIn(0) // nobody else knows its name any more
			return err
		}
		if name, err = p.orphan(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// orphan looks at what an image lay on that is gone. A base is to be discarded
// next; of a volume that lives only the snapshot goes.
func (p *pool) orphan(ctx context.Context, gone details) (base string, err error) {
	switch {
	case gone.Parent == nil:
	case strings.HasPrefix(gone.Parent.Image, basePrefix):
		return gone.Parent.Image, nil
	case strings.HasPrefix(gone.Parent.Image, volumePrefix) && strings.HasPrefix(gone.Parent.Snapshot, clonePrefix):
		err := p.dropSnapshot(ctx, gone.Parent.Image, gone.Parent.Snapshot)
		if api.CodeOf(err) == api.CodeConflict || missing(err) {
			err = nil
		}
		return "", err
	}
	return "", nil
}

// bare removes the snapshots of an image that nothing lies on, and reports
// whether something lies on another one.
func (p *pool) bare(ctx context.Context, name string) (needed bool, err error) {
	snapshots, err := p.snapshots(ctx, name)
	if err != nil {
		return false, err
	}
	for _, found := range snapshots {
		snapshot := found.Name
		if snapshot != baseSnapshot && !strings.HasPrefix(snapshot, clonePrefix) && !strings.HasPrefix(snapshot, plugins.MomentPrefix) {
			return false, api.Errorf(api.CodeConflict, "%s has a snapshot %q that debvisor did not create", p.at(name), snapshot).
				On(api.KindPool, p.Name).
				Do("if it is not needed, run: rbd snap rm %s@%s", p.at(name), snapshot)
		}
		children, err := p.children(ctx, name, snapshot)
		if err != nil && !missing(err) {
			return false, err
		}
		if len(children) > 0 {
			needed = true
			continue
		}
		if err := p.dropSnapshot(ctx, name, snapshot); err != nil && !missing(err) {
			return false, err
		}
	}
	return needed, nil
}

// remove deletes an image that has no name of its own any more, or none yet. One
// that is not there is no error.
func (p *pool) remove(ctx context.Context, name string) error {
	if _, err := p.info(ctx, name); err == nil {
		if needed, err := p.bare(ctx, name); err != nil || needed {
			return err
		}
	} else if !missing(err) {
		return err
	}
	_, err := p.run(ctx, progress.UntilStalled, p.s.config.RBD, "rbd", "rm", "--no-progress", p.at(name))
	if missing(err) {
		return nil
	}
	return err
}

// removeBroken deletes an image that is listed and cannot be opened.
func (p *pool) removeBroken(ctx context.Context, name string) error {
	names, err := p.names(ctx)
	if err != nil {
		return err
	}
	for _, found := range names {
		if found == name {
			return p.remove(ctx, name)
		}
	}
	return nil
}
