package lifecycle_test

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

func running(g *guest) bool      { return g.running }
func replicated(g *guest) bool   { return g.replicated }
func unreplicated(g *guest) bool { return !g.replicated }
func declared(g *guest) bool     { return g.file != "" }

func (w *world) atHome(g *guest) bool { return g.region == w.east }

func (w *world) write() {
	g := pick(w, w.guests, running)
	if g == nil {
		return
	}
	data := w.noise(1 + w.random.IntN(mib/2))
	if w.random.IntN(5) == 0 {
		clear(data) // a restore must not skip these zeros
	}
	w.writeTo(g, data)
}

func (w *world) writeTo(g *guest, data []byte) { w.writeToDisk(g, pick(w, g.disks.names()), data) }

func (w *world) writeToDisk(g *guest, name string, data []byte) {
	g.remember()
	defer g.rememberAfter(byGuest)
	content := slices.Clone(g.disks[name])
	offset := w.random.IntN(len(content) - len(data) + 1)
	w.note("# vm %s writes %d bytes to disk %s at %d", g.name, len(data), name, offset)
	eventually(func() { // a write counts only if no migration has paused the guest meanwhile
		d := w.domainOf(g)
		g.sizeOf(name).scatter(offset, data, func(at int64, part []byte) { d.write(name, at, part) })
		if w.domainOf(g).volumes()[name] != d.volumes()[name] {
			fail("a guest keeps moving", "vm %s", g.name)
		}
	})
	copy(content[offset:], data)
	g.disks[name] = content
}

func (w *world) togglePower() {
	g := pick(w, w.guests)
	w.setPower(g, !g.running)
}

func (w *world) setPower(g *guest, on bool) {
	if on && !g.running {
		w.run(g.region, "vm start %s", g.name)
	} else if !on && g.running {
		w.run(g.region, "vm stop %s --force", g.name)
	}
	g.running = on
}

func (w *world) rename() {
	g := pick(w, w.guests, unreplicated)
	if g == nil {
		return
	}
	name := w.newName("vm")
	w.run(g.region, "vm rename %s %s", g.name, name)
	g.name = name
}

func (w *world) relabel() {
	g := pick(w, w.guests)
	g.gold = !g.gold
	if g.gold {
		w.run(g.region, "vm label %s tier=gold", g.name)
	} else {
		w.run(g.region, "vm label %s tier=", g.name)
	}
}

// clone leaves a VM that has never been started.
func (w *world) clone() {
	if len(w.guests) >= guestsMax {
		return
	}
	source := pick(w, w.guests)
	name := w.newName("clone")
	w.run(source.region, "vm clone %s %s", source.name, name)
	w.addGuest(&guest{name: name, region: source.region, machine: source.machine, disks: maps.Clone(source.disks)})
}

func (w *world) addGuest(g *guest) {
	g.readLabel()
	w.guests = append(w.guests, g)
}

// readLabel follows the product where a VM gets the labels of its source.
func (g *guest) readLabel() { g.gold = g.vm().Labels["tier"] == "gold" }

func (w *world) migrate() {
	hasHome := func(g *guest) bool { return w.homeOf(g) != nil } // otherwise there is nothing to move
	if g := pick(w, w.guests, movable, hasHome); g != nil {
		w.prepareMigration(g)
		w.run(g.region, "vm migrate %s --copy-storage", g.name)
	}
}

// migrateBusy has the guest write for as long as its disks are copied.
func (w *world) migrateBusy() {
	g := pick(w, w.guests, movable, running)
	if g == nil {
		return
	}
	w.prepareMigration(g)
	source := w.hostOf(g)
	w.run(g.region, "vm migrate %s --copy-storage --no-wait", g.name)
	eventually(func() {
		w.writeTo(g, w.noise(sectorBytes))
		w.checkIdle()
		if w.hostOf(g) == source {
			fail("a migration does not move the VM", "vm %s is on %s", g.name, source.Name)
		}
	})
}

// prepareMigration deletes the snapshots that a refusal names, because they include a disk that was replaced.
func (w *world) prepareMigration(g *guest) {
	for !w.allowed(g.region, "vm migrate %s --copy-storage", g.name) {
		refusal := g.region.Run("vm", "migrate", g.name, "--copy-storage", "--plan").Stderr
		_, advice, found := strings.Cut(refusal, "debvisor vm snapshot delete "+g.name)
		if !found {
			return
		}
		w.confirm(g.region, "vm snapshot delete %s %s", g.name, strings.Fields(advice)[0])
	}
}

func (w *world) addDisk() {
	if g := pick(w, w.guests, running); g != nil {
		w.addDiskTo(g)
	}
}

func (w *world) addDiskTo(g *guest) {
	name := w.newName("x") // sorts last, as the file lists it
	g.disks[name] = make([]byte, mib)
	pool := "local"
	if !hasStandby(g) {
		pool = w.nextPool()
	}
	g.declarePool(name, pool)
	if declared(g) && w.coin() {
		w.apply(g)
	} else {
		w.run(g.region, "vm disk attach %s %s --size 1MiB --pool %s", g.name, name, pool)
	}
}

func (w *world) growDisk() {
	g := pick(w, w.guests)
	w.grow(g, pick(w, g.disks.names()))
}

func (w *world) grow(g *guest, name string) {
	g.disks[name] = slices.Concat(g.disks[name], make([]byte, mib))
	if !declared(g) || w.coin() {
		w.run(g.region, "vm disk resize %s %s --size +1MiB", g.name, name)
		return
	}
	w.apply(g)
	eventually(func() { w.checkDisks(g) })
}

func (w *world) snapshot() {
	if g := pick(w, w.guests, running); g != nil {
		w.snapshotOf(g)
	}
}

func (w *world) snapshotOf(g *guest) snapshot {
	s := snapshot{name: w.newName("snap"), region: g.region, disks: maps.Clone(g.disks), taken: time.Now()}
	w.run(g.region, "vm snapshot create %s %s", g.name, s.name)
	g.snapshots = append(g.snapshots, s)
	return s
}

// listed reports whether the product lists a snapshot as ready. A rollback to it must then work, or the list says why not.
func (w *world) listed(s snapshot) bool {
	return w.inventory[item{s.region.name, "snapshot", s.name}] != ""
}

func (w *world) rollBack() {
	g := pick(w, w.guests, func(g *guest) bool { return slices.ContainsFunc(g.snapshots, w.listed) })
	if g == nil {
		return
	}
	s := pick(w, g.snapshots, w.listed)
	explained := func(row api.Snapshot) bool { return row.OwnName() == s.name && row.Reason != "" }
	if slices.ContainsFunc(list[api.Snapshot](g.region, "snapshots"), explained) &&
		!w.allowed(g.region, "vm snapshot revert %s %s", g.name, s.name) {
		return
	}
	w.rollBackTo(g, s)
}

// rollBackTo checks that the disks which the snapshot lacks keep their bytes.
func (w *world) rollBackTo(g *guest, s snapshot) {
	files := w.locate(g)
	w.confirm(g.region, "vm snapshot revert %s %s", g.name, s.name)
	for name, file := range files {
		if s.disks[name] != nil {
			continue
		}
		if !slices.ContainsFunc(list[api.Meta](g.region, "volumes"), func(v api.Meta) bool { return v.ID == file.id }) {
			fail("a rollback deletes an added disk", "disk %s of vm %s", name, g.name)
		}
		compare("a rollback changes an added disk", "disk "+name+" of vm "+g.name, g.region.readVolume(file.path), g.disks[name])
		delete(w.inventory, item{g.region.name, "volume", file.id})
	}
	w.rewind(g, s.disks)
	g.choseCopy(s.taken)
}

// rollBackWithMemory takes a guest back in time without a boot.
func (w *world) rollBackWithMemory() {
	g := pick(w, w.guests, running)
	name := w.newName("memory")
	if g == nil || !w.allowed(g.region, "vm snapshot create %s %s --memory", g.name, name) {
		return
	}
	w.run(g.region, "vm snapshot create %s %s --memory", g.name, name)
	saved := snapshot{name: name, disks: maps.Clone(g.disks), taken: time.Now()}
	w.writeTo(g, w.noise(mib/4))
	w.rollBackTo(g, saved)
}

// rewind returns a guest to earlier contents. A disk that has grown since may keep its size. One that was added since
// either keeps its data, or is removed, which checkNothingIsGone judges.
func (w *world) rewind(g *guest, earlier disks) {
	files := w.locate(g)
	g.wentBack()
	later := g.disks
	g.disks = maps.Clone(earlier)
	for name, file := range files {
		got := g.region.readVolume(file.path)
		if earlier[name] == nil {
			g.disks[name] = later[name]
		} else if grown := len(got) - len(earlier[name]); grown > 0 {
			g.disks[name] = slices.Concat(earlier[name], make([]byte, grown))
		}
	}
}

func (w *world) trashAndRestore() {
	g := pick(w, w.guests, unreplicated)
	if g == nil {
		return
	}
	revision := g.vm().Modified
	deleted := succeeded(w.try(g.region, "vm delete %s --yes", g.name))
	w.plans += deleted.Stderr // only its warnings, because everything else must return
	if w.coin() {
		w.run(g.region, "trash restore vm/%s", g.name)
	} else {
		w.run(g.region, "revert vm/%s --to %d", g.name, revision)
	}
}

func (w *world) deleteCopy() {
	g := pick(w, w.guests, unreplicated, func(g *guest) bool { return !declared(g) })
	if g == nil || len(w.guests) == 1 {
		return
	}
	w.confirm(g.region, "vm delete %s", g.name)
	w.guests = filter(w.guests, func(other *guest) bool { return other != g })
}

func (w *world) editAndRevert() {
	g := pick(w, w.guests)
	revision := g.vm().Modified
	w.run(g.region, "vm set %s --description %s", g.name, w.newName("edit"))
	w.run(g.region, "revert vm/%s --to %d", g.name, revision)
}

func (w *world) applyFiles() {
	w.run(w.east, "apply --prune --yes -f %s", w.path("stores.hcl"))
	for _, g := range filter(w.guests, declared) {
		w.apply(g)
	}
}

func (w *world) apply(g *guest) {
	w.run(g.region, "apply --prune --yes -f %s", w.save(g.file, g.hcl()))
	g.running = true
}
