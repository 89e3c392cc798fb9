package zfs

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// originsLock keeps collect away from snapshots that are being cloned or deleted. It is taken after the locks of IDs.
const originsLock = "origins"

// DeleteVolume implements plugins.Storage. Linked clones of the volume keep their content.
func (s *Storage) DeleteVolume(ctx context.Context, spec plugins.PoolSpec, id string) error {
	return s.delete(ctx, spec, api.KindVolume, id)
}

// DeleteImage implements plugins.Storage.
func (s *Storage) DeleteImage(ctx context.Context, spec plugins.PoolSpec, id string) error {
	return s.delete(ctx, spec, api.KindImage, id)
}

func (s *Storage) delete(ctx context.Context, spec plugins.PoolSpec, kind, id string) error {
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return err
	}
	defer release()
	f, err := p.find(ctx, kind, id)
	if missing(err) {
		return p.destroy(ctx, newPrefix+id)
	}
	if err == nil && kind == api.KindImage {
		err = p.checkNoClones(ctx, id)
	}
	if err == nil {
		err = p.checkUnused(f.name)
	}
	if err == nil {
		err = p.retire(ctx, f)
	}
	if err == nil {
		p.collect(ctx, p.changeWhenIdle)
	}
	return err
}

// retire destroys a zvol or, if its snapshots have clones, leaves it to collect.
func (p *pool) retire(ctx context.Context, f family) error {
	release, err := p.s.locks.Take(ctx, p.root, originsLock)
	if err != nil {
		return err
	}
	defer release()
	if !slices.ContainsFunc(f.snapshots, func(d dataset) bool { return d.cloned }) {
		return p.destroy(ctx, f.name)
	}
	// The new name has another ID, because the volume may return to this pool and be deleted again.
	return p.change(ctx, "rename", p.full(f.name), p.full(deletedPrefix+uuid.NewString()))
}

func (p *pool) checkNoClones(ctx context.Context, image string) error {
	all, err := p.list(ctx, "", 1)
	for _, d := range all {
		if id, ok := idOf(d.name, volumePrefix); ok && d.origin == p.full(imagePrefix+image+imageSnapshot) {
			return api.Errorf(api.CodeConflict, "volume %s is a linked clone of it", id).On(api.KindImage, image).Do("delete that volume first")
		}
	}
	return err
}

// changer is pool.change or pool.changeWhenIdle.
type changer func(ctx context.Context, args ...string) error

// collect destroys everything that nobody needs. A failure only delays that until the next Status, so it is logged.
func (p *pool) collect(ctx context.Context, change changer) {
	release, err := p.s.locks.Take(ctx, p.root, originsLock)
	if err != nil {
		return
	}
	defer release()
	for again := true; again; { // destroying a clone may free its origin
		if again, err = p.collectOnce(ctx, change); err != nil && ctx.Err() == nil {
			p.s.config.Logger.Warn("unused datasets remain", "pool", p.Name, "error", err)
		}
	}
}

func (p *pool) collectOnce(ctx context.Context, change changer) (destroyed bool, err error) {
	all, err := p.list(ctx, "", 2)
	if err != nil {
		return false, err
	}
	destroy := func(name string) {
		failed := change(ctx, "destroy", "-r", p.full(name))
		if destroyed = destroyed || failed == nil; !missing(failed) {
			err = errors.Join(err, failed)
		}
	}
	for _, f := range families(all) {
		if id, ok := idOf(f.name, newPrefix); ok {
			p.ifUnlocked(ctx, id, func() { destroy(f.name) })
			continue
		}
		unneeded := f.unneeded()
		for _, name := range unneeded {
			destroy(name)
		}
		// What a deleted volume wrote after its last snapshot is shared with no clone.
		if _, deleted := idOf(f.name, deletedPrefix); deleted && len(unneeded) == 0 && f.written > 0 {
			err = errors.Join(err, change(ctx, "rollback", p.full(f.snapshots[len(f.snapshots)-1].name)))
		}
	}
	return destroyed, err
}

// unneeded names the parts of a family that were kept only for clones, and have none.
func (f family) unneeded() []string {
	_, deleted := idOf(f.name, deletedPrefix)
	_, volume := idOf(f.name, volumePrefix)
	var names []string
	for _, d := range f.snapshots {
		if _, base := idOf(strings.TrimPrefix(d.name, f.name), basePrefix); !d.cloned && (deleted || volume && base) {
			names = append(names, d.name)
		}
	}
	if deleted && len(names) == len(f.snapshots) {
		return []string{f.name}
	}
	return names
}

// ifUnlocked calls do with the lock of an ID, unless somebody is working on that object.
func (p *pool) ifUnlocked(ctx context.Context, id string, do func()) {
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	if release, err := p.lock(noWait, id); err == nil {
		defer release()
		do()
	}
}
