package lifecycle_test

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The operations in this file add a guest to a shared pool, so that they apply to every layout. They also hit the pool's other guests.

const withTPM = "--firmware uefi --tpm"

func (r *region) nasDir() string { return filepath.Join(filepath.Dir(r.Nodes[0].Dir), "nas") }

var sharedPools = []string{"nas", "san"}

// storageOf is the directory with all data of a shared pool.
func (r *region) storageOf(pool string) string {
	if pool == "san" {
		return filepath.Join(sanDir(r.Nodes[0]), "vms")
	}
	return r.nasDir()
}

// createSharedPool creates the pool "nas" or "san", unless it exists. Each region has its own storage.
func (w *world) createSharedPool(pool string) {
	for _, r := range w.regions() {
		w.createSharedPoolIn(r, pool)
	}
}

func (w *world) createSharedPoolIn(r *region, pool string) {
	switch {
	case slices.ContainsFunc(list[api.Pool](r, "pools"), func(p api.Pool) bool { return p.Name == pool }):
	case pool == "san":
		w.run(r, "apply --yes -f %s", w.save("san.hcl", "pool \"san\" {\n  driver = \"san\"\n  san { volume_group = \"vms\" }\n}\n"))
	default:
		check(os.Mkdir(r.nasDir(), 0o755))
		check(os.WriteFile(filepath.Join(r.nasDir(), ".debvisor-shared"), nil, 0o600))
		w.run(r, "pool create nas --path %s --shared", r.nasDir())
	}
	r.awaitNodes()
}

func (w *world) createSharedGuest(pool, flags string) *guest {
	r := w.east
	w.createSharedPool(pool)
	g := &guest{name: w.newName(pool), region: r, running: true, disks: disks{"root": make([]byte, mib)}}
	w.run(r, "vm create %s --memory 256MiB --disk 1MiB --network none --pool %s %s", g.name, pool, flags)
	w.addGuest(g)
	w.writeEverywhere(g)
	return g
}

// keepIfRoom deletes a guest that an operation has added, if there are too many.
func (w *world) keepIfRoom(g *guest) {
	w.check()
	if len(w.guests) > guestsMax {
		w.confirm(g.region, "vm delete %s", g.name)
		w.guests = filter(w.guests, func(other *guest) bool { return other != g })
	}
}

func (w *world) losePool() {
	w.losePoolDuring(pick(w, w.platform.sharedPools), pick(w, []func(*region, func()){w.duringPowerCut, duringWork}))
}

// losePoolDuring lets the storage die while the hosts live. Its guests must come back from backups, and their newest writes later.
func (w *world) losePoolDuring(pool string, during func(*region, func())) {
	r := w.east
	added := w.createSharedGuest(pool, pick(w, []string{"", withTPM}))
	w.writeTPMOf(added)
	former := map[*guest]formerGuest{}
	for _, g := range filter(w.guests, w.atHome) {
		if lost := w.disksIn(g, pool); len(lost) > 0 {
			w.setPower(g, true)
			w.backUpGuest(g)
			w.writeEverywhere(g)
			former[g] = formerGuest{lost: lost, files: w.locate(g), disks: maps.Clone(g.disks), tpm: g.tpm}
		}
	}
	hit := filter(w.guests, func(g *guest) bool { return former[g].lost != nil })
	w.markVictimsBelow(r.storageOf(pool))

	w.note("# the storage dies")
	away := r.storageOf(pool) + "-away"
	during(r, func() {
		check(os.Rename(r.storageOf(pool), away))
		if pool == "san" {
			putFileAt(r.storageOf(pool))
		}
	})
	w.recoverVictims(r)
	for _, g := range hit {
		g.tpm = former[g].tpm
		w.setPower(g, true)
		w.checkDisks(g)
	}
	w.purgeTrash()

	w.note("# the storage is repaired")
	w.duringPowerCut(r, func() {
		if pool == "san" {
			check(os.Remove(r.storageOf(pool)))
		}
		check(os.Rename(away, r.storageOf(pool)))
	})
	w.finishForcedFailover()
	for _, g := range filter(hit, w.atHome) {
		for _, disk := range former[g].lost {
			r.awaitLeftBehind(g.volumeOf(disk))
			kept := r.readVolume(former[g].files[disk].path)
			compare("a dead pool loses its disks", "the former disk "+disk+" of vm "+g.name, kept, former[g].disks[disk])
			w.moveTo(g, disk, pool)
		}
	}
	w.keepIfRoom(added)
}

// formerGuest is a guest just before its pool died.
type formerGuest struct {
	lost  []string // names of disks
	files map[string]diskFile
	disks disks
	tpm   string
}

// putFileAt makes a simulated SAN unavailable. An agent may have created its directory again just before.
func putFileAt(path string) {
	eventually(func() {
		check(os.RemoveAll(path))
		check(os.WriteFile(path, nil, 0o600))
	})
}

func duringWork(_ *region, event func()) { event() }

func (w *world) duringPowerCut(r *region, event func()) {
	w.note("# %s loses power", r.name)
	r.cutPower(r.Nodes...)
	event()
	boot(r.Nodes...)
	r.awaitNodes()
}

// awaitLeftBehind waits for a report about the VM or the volume with that name.
func (r *region) awaitLeftBehind(name string) {
	names := func(c api.Condition) bool {
		return c.State == api.ConditionFailing && c.Code == api.EventWritesLeftBehind && strings.Contains(c.Reason, name)
	}
	eventually(func() {
		if !slices.ContainsFunc(r.conditions(), names) {
			fail("writes are left behind unnoticed", "of %s: %v", name, r.Run("health"))
		}
	})
}

func (w *world) rewindPool() { w.rewindStorage(pick(w, w.platform.sharedPools)) }

// rewindStorage lets the storage return from its own older snapshot. The later backup must be reported, and survive pruning.
func (w *world) rewindStorage(pool string) {
	r := w.east
	g := w.createSharedGuest(pool, "")
	if w.coin() {
		w.backUpGuest(g)
		w.writeEverywhere(g)
	}
	w.note("# the storage takes a snapshot")
	saved := maps.Clone(g.disks)
	snapshot := r.storageOf(pool) + "-snapshot"
	eventually(func() { // an agent may rename a temporary file meanwhile
		check(os.RemoveAll(snapshot))
		check(exec.CommandContext(w.t.Context(), "cp", "-a", r.storageOf(pool), snapshot).Run())
	})
	w.writeEverywhere(g)
	later := w.backUpGuest(g)

	w.note("# the storage returns from its snapshot")
	w.duringPowerCut(r, func() {
		check(os.RemoveAll(r.storageOf(pool)))
		check(os.Rename(snapshot, r.storageOf(pool)))
	})
	g.disks = saved
	r.awaitLeftBehind(g.name)
	w.checkDisks(g)
	w.writeEverywhere(g)
	w.checkBackup(w.backUpGuest(g))
	w.pruneTo(1)
	w.checkBackup(later)
	if w.coin() {
		w.setPower(g, false)
		w.replace(later)
	}
	w.keepIfRoom(g)
}

// lateChange prepares a guest in a shared pool. Its result runs after the cluster backup, and returns the changed guest.
type lateChange func(w *world, pool string) func() *guest

var lateChanges = map[string]lateChange{
	"restored": func(w *world, pool string) func() *guest {
		g := w.createSharedGuest(pool, "")
		return func() *guest {
			w.ruinAndRestore(g)
			return g
		}
	},
	"created": func(w *world, pool string) func() *guest {
		return func() *guest { return w.createSharedGuest(pool, "") }
	},
	"first-tpm": func(w *world, pool string) func() *guest {
		g := w.createSharedGuest(pool, "")
		w.setPower(g, false)
		w.run(w.east, "vm set %s %s", g.name, withTPM)
		return func() *guest {
			w.setPower(g, true)
			w.writeTPMOf(g)
			return g
		}
	},
	"tpm": func(w *world, pool string) func() *guest {
		g := w.createSharedGuest(pool, withTPM)
		w.writeTPMOf(g)
		return func() *guest {
			w.writeTPMOf(g)
			return g
		}
	},
}

func (w *world) outliveHosts() {
	if w.west == nil {
		w.outliveHostsAfter(lateChanges[pick(w, slices.Sorted(maps.Keys(lateChanges)))], pick(w, w.platform.sharedPools))
	}
}

// outliveHostsAfter destroys everything but the shared pools and one store. The guest in the pool must keep every write.
// The steps until the store is attached come from the runbook.
func (w *world) outliveHostsAfter(prepare lateChange, pool string) {
	r := w.east
	w.createSharedPool(pool)
	change := prepare(w, pool)
	w.run(r, "backup-store backup-cluster vault")
	g := change()
	w.backUpGuest(g)
	w.writeEverywhere(g)
	w.rebuildCluster("vault")
	w.confirm(r, "cluster confirm-restore")
	w.attachStores()
	w.followAdvice(r, func() {
		if vm := g.vm(); !vm.On() { // the restored state may not know that it was started
			w.run(r, "vm start %s --no-wait", g.name)
		}
		w.locateNow(g)
	})
	w.checkDisks(g)
	w.finishRebuild()
	w.keepIfRoom(g)
}
