package lifecycle_test

import (
	"hash/crc32"
	"maps"
	"slices"
	"testing"
	"time"
)

// version identifies the bytes of a disk, at any size.
type version uint32

func versionOf(data []byte) version { return version(crc32.ChecksumIEEE(withoutZeros(data))) }

// cause is why a disk has other bytes.
type cause int

const (
	byFault cause = iota // or by any other event that discards nothing on purpose
	byGuest
	byAdministrator
)

// descent is the family tree of a disk's bytes. It follows from what the test has done, and never from the product.
type descent struct {
	line      []version             // the ancestors of the present bytes, oldest first, and then those bytes
	lines     map[version][]version // the line of each version
	discarded map[version]bool
}

func newDescent() *descent {
	return &descent{lines: map[version][]version{}, discarded: map[version]bool{}}
}

// follow notes the present bytes. Known bytes that the guest has not just written mean that the disk has gone back to them.
func (d *descent) follow(now version, why cause) {
	if d.lines[now] == nil || why == byGuest {
		d.lines[now] = append(filter(d.line, func(v version) bool { return v != now }), now)
	}
	for _, v := range d.line {
		d.discarded[v] = why == byAdministrator
	}
	d.line = d.lines[now]
	for _, v := range d.line {
		d.discarded[v] = false
	}
}

// rank is higher for a newer ancestor; -1: the bytes are no ancestor.
func (d *descent) rank(data []byte) int { return slices.Index(d.line, versionOf(data)) }

func TestTheModelTellsAncestorsFromDiscardedAndLostVersions(t *testing.T) {
	d := newDescent()
	for _, s := range []struct {
		now             version
		why             cause
		line, discarded []version
	}{
		{1, byGuest, []version{1}, nil},
		{2, byGuest, []version{1, 2}, nil},
		{1, byAdministrator, []version{1}, []version{2}},
		{3, byGuest, []version{1, 3}, []version{2}},
		{2, byAdministrator, []version{1, 2}, []version{3}},
		{1, byFault, []version{1}, []version{3}},
	} {
		d.follow(s.now, s.why)
		discarded := filter(slices.Sorted(maps.Keys(d.discarded)), func(v version) bool { return d.discarded[v] })
		if !slices.Equal(d.line, s.line) || !slices.Equal(discarded, s.discarded) {
			t.Fatalf("after %+v: line %v, discarded %v", s, d.line, discarded)
		}
	}
}

func (g *guest) descentOf(disk string) *descent {
	if g.descents == nil {
		g.descents = map[string]*descent{}
	}
	if g.descents[disk] == nil {
		g.descents[disk] = newDescent()
	}
	return g.descents[disk]
}

// period is the time from a copy until the administrator went back to it.
type period struct{ from, to time.Time }

// choseCopy notes that the administrator has taken a guest back to a copy, whose bytes the model has by now.
func (g *guest) choseCopy(taken time.Time) {
	g.undone = append(g.undone, period{taken, time.Now()})
	g.forked = true
	g.rememberAfter(byAdministrator)
}

// newestAncestor is the copy that a recovery of a disk must at least match; rank -1: there is none. A copy from an undone period
// does not count, because the product cannot know that it happens to have an ancestor's bytes.
func (g *guest) newestAncestor(disk string, copies []survivor) (newest survivor, rank int) {
	rank = -1
	for _, s := range copies {
		undone := slices.ContainsFunc(g.undone, func(p period) bool { return s.taken.After(p.from) && s.taken.Before(p.to) })
		if s.disk == disk && !undone && g.descentOf(disk).rank(s.data) > rank {
			newest = s
			rank = g.descentOf(disk).rank(s.data)
		}
	}
	return newest, rank
}

// checkDescent judges the bytes with which a lost disk has come back. They may also be newer writes that a fault had left behind.
func (w *world) checkDescent(g *guest, disk string, got []byte, copies []survivor) {
	d := g.descentOf(disk)
	newest, rank := g.newestAncestor(disk, copies)
	if rank < 0 || d.rank(got) >= rank {
		return
	}
	if d.discarded[versionOf(got)] {
		fail("a recovery brings back discarded data", "disk %s of vm %s has kept data in %s\n%s", disk, g.name, newest.name, w.plans)
	}
	first, _ := g.heldDuring(disk, newest.data)
	if _, last := g.heldDuring(disk, got); d.rank(got) >= 0 || first > last {
		fail("a recovery passes over newer bytes", "disk %s of vm %s has newer data in %s\n%s", disk, g.name, newest.name, w.plans)
	}
}

// checkAncestorsKept checks that pruning has left the newest backup from which each disk descends.
func (w *world) checkAncestorsKept(g *guest, before []survivor) {
	after := w.backupCopies(g, g.vm().ID)
	for _, disk := range g.disks.names() {
		newest, rank := g.newestAncestor(disk, before)
		asNew := func(s survivor) bool { return s.disk == disk && g.descentOf(disk).rank(s.data) >= rank }
		if rank >= 0 && !slices.ContainsFunc(after, asNew) {
			fail("pruning deletes the newest backup of the kept data", "%s has disk %s of vm %s\n%s", newest.name, disk, g.name, w.plans)
		}
	}
}

// ruin lets a guest ruin its data. After the repair, the clean data must survive pruning and the loss of a disk.
func (w *world) ruin() {
	g := pick(w, w.guests, w.atHome, running)
	if g == nil {
		return
	}
	pick(w, []func(*guest){w.ruinAndRollBack, w.ruinAndRestore})(g)
	if w.coin() {
		w.pruneTo(1)
	}
	if w.coin() {
		w.loseDiskOf(g)
	}
}

func (w *world) ruinAndRollBack(g *guest) {
	w.writeEverywhere(g)
	w.backUpGuest(g)
	clean := w.snapshotOf(g)
	w.spreadRuin(g)
	w.rollBackTo(g, clean)
	w.check()
}

func (w *world) ruinAndRestore(g *guest) {
	w.writeEverywhere(g)
	clean := w.backUpGuest(g)
	w.spreadRuin(g)
	w.setPower(g, false)
	w.replace(clean)
	w.check()
}

// spreadRuin gives the ruined data to the newest copy of every kind.
func (w *world) spreadRuin(g *guest) {
	w.note("# vm %s ruins its data", g.name)
	w.writeEverywhere(g)
	w.backUpGuest(g)
	if hasStandby(g) {
		w.checkStandby(g)
	}
	if g.replicated {
		w.sync()
	}
}

func (w *world) writeEverywhere(g *guest) {
	for _, disk := range g.disks.names() {
		w.writeToDisk(g, disk, w.noise(blockBytes))
	}
}
