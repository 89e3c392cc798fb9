package rbd

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// sweep removes what interrupted calls left, on whichever machine: now and
// then, since one of them is as good as another for it.
func (p *pool) sweep(ctx context.Context) {
	p.s.mu.Lock()
	due := time.Since(p.s.swept[p.Name]) >= sweepEvery
	if due {
		p.s.swept[p.Name] = time.Now()
	}
	p.s.mu.Unlock()
	if !due {
		return
	}
	names, err := p.names(ctx)
	if err != nil {
		return
	}
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, gonePrefix), strings.HasPrefix(name, basePrefix):
		case strings.HasPrefix(name, newPrefix) && (p.s.making.Abandoned(name) || p.forsaken(ctx, name)):
		default:
			continue
		}
		if err := p.sweepOne(ctx, name); err != nil {
			p.s.logger.Debug("cannot remove leftover", "pool", p.Name, "image", name, "error", err)
			if !strings.HasPrefix(name, basePrefix) {
				p.sweepIn(sweepAgain)
			}
		}
	}
	p.sweepSnapshots(ctx, names)
}

// sweepIn lets the first look at the pool after that time sweep: something that is to
// go is still open somewhere. Ceph forgets within 30 seconds who had it open and died.
func (p *pool) sweepIn(after time.Duration) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.s.swept[p.Name] = time.Now().Add(after - sweepEvery)
}

// sweepSnapshots removes those that linked clones lay on, or were to, which are
// gone. Ceph keeps one that something lies on.
func (p *pool) sweepSnapshots(ctx context.Context, names []string) {
	entries, err := p.entries(ctx)
	if err != nil {
		return
	}
	there := map[string]bool{}
	for _, name := range names {
		there[name] = true
	}
	for _, e := range entries {
		id, ours := strings.CutPrefix(e.Snapshot, clonePrefix)
		if !ours || !strings.HasPrefix(e.Image, volumePrefix) || there[volumePrefix+id] || !p.old(ctx, e.Image, e.Snapshot) {
			continue
		}
		if err := p.sweepSnapshot(ctx, e.Image, e.Snapshot); err != nil {
			p.s.logger.Debug("cannot remove leftover", "pool", p.Name, "image", e.Image, "snapshot", e.Snapshot, "error", err)
		}
	}
}

func (p *pool) sweepSnapshot(ctx context.Context, image, snapshot string) error {
	unlock, err := p.s.makes.Take(ctx, p.Name, treeLock)
	if err != nil {
		return err
	}
	defer unlock()
	if err := p.dropSnapshot(ctx, image, snapshot); err != nil {
		return err
	}
	p.s.logger.Info("removed leftover of an interrupted deletion", "pool", p.Name, "image", image, "snapshot", snapshot)
	return nil
}

// old reports whether a snapshot is so old that nobody is about to make
// something of it.
func (p *pool) old(ctx context.Context, image, name string) bool {
	snapshots, err := p.snapshots(ctx, image)
	if err != nil {
		return false
	}
	for _, found := range snapshots {
		if found.Name == name {
			return aged(found.Made)
		}
	}
	return false
}

// aged reports whether a time as Ceph writes it is long ago; one that cannot be
// read is not.
func aged(text string) bool {
	made, err := time.ParseInLocation(time.ANSIC, text, time.Local)
	return err == nil && time.Since(made) >= leftoverAge
}

func (p *pool) sweepOne(ctx context.Context, name string) error {
	unlock, err := p.s.makes.Take(ctx, p.Name, treeLock)
	if err != nil {
		return err
	}
	defer unlock()
	if err := p.discard(ctx, name); err != nil {
		return err
	}
	if strings.HasPrefix(name, newPrefix) {
		p.s.making.Forget(name)
		p.s.logger.Info("removed leftover of an interrupted write", "pool", p.Name, "image", name)
	}
	return nil
}

// forsaken reports whether what is being made is old and opened by nobody.
func (p *pool) forsaken(ctx context.Context, name string) bool {
	d, err := p.info(ctx, name)
	if err != nil {
		return false
	}
	if !aged(d.Created) {
		return false
	}
	out, err := p.rbd(ctx, "status", "--format", "json", p.at(name))
	var status struct {
		Watchers []json.RawMessage `json:"watchers"`
	}
	return err == nil && json.Unmarshal(out, &status) == nil && len(status.Watchers) == 0
}
