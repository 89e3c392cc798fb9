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

// The operations in this file bring their own guests. The others assume that a disk belongs to one host, so these guests leave the
// shared pool at the end.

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

// createSharedPool creates the pool "nas" or "san", unless it exists.
func (w *world) createSharedPool(pool string) {
	r := w.east
	switch {
	case slices.ContainsFunc(list[api.Pool](r, "pools"), func(p api.Pool) bool { return p.Name == pool }):
	case pool == "san":
		w.run(r, "apply --yes -f %s", w.save("san.hcl", "pool \"san\" {\n  driver = \"san\"\n  san { volume_group = \"vms\" }\n}\n"))
	default:
		check(os.Mkdir(r.nasDir(), 0o700))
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

func (w *world) leaveSharedPool(g *guest) {
	w.check()
	if len(w.guests) > guestsMax {
		w.confirm(g.region, "vm delete %s", g.name)
		w.guests = filter(w.guests, func(other *guest) bool { return other != g })
	} else {
		w.moveOffSharedPools(g)
	}
}

func (w *world) moveOffSharedPools(g *guest) {
	for _, disk := range g.vm().Disks {
		if slices.Contains(sharedPools, get[api.Volume](g.region, "volumes/"+disk.Volume).Pool) {
			w.run(g.region, "volume move %s --pool local", disk.Volume)
		}
	}
}

func (w *world) losePool() {
	w.losePoolDuring(pick(w, sharedPools), pick(w, []func(*region, func()){w.duringPowerCut, duringWork}))
}

// losePoolDuring lets the storage die while the hosts live. Its guest must come back from a backup, and the newest writes later.
func (w *world) losePoolDuring(pool string, during func(*region, func())) {
	r := w.east
	g := w.createSharedGuest(pool, pick(w, []string{"", withTPM}))
	w.writeTPMOf(g)
	w.backUpGuest(g)
	w.writeEverywhere(g)
	newest := g.disks["root"]
	tpm := g.tpm
	former := w.locate(g)["root"]
	w.markVictimsBelow(r.storageOf(pool))

	w.note("# the storage dies")
	away := r.storageOf(pool) + "-away"
	during(r, func() {
		check(os.Rename(r.storageOf(pool), away))
		putFileAt(r.storageOf(pool))
	})
	w.recoverVictims(r)
	g.tpm = tpm
	w.setPower(g, true)
	w.checkDisks(g)
	w.purgeTrash()

	w.note("# the storage is repaired")
	w.duringPowerCut(r, func() {
		check(os.Remove(r.storageOf(pool)))
		check(os.Rename(away, r.storageOf(pool)))
	})
	w.awaitLeftBehind(g)
	compare("a dead pool loses its disks", "the former disk of vm "+g.name, r.readVolume(former.path), newest)
	w.leaveSharedPool(g)
}

// putFileAt makes a simulated pool unavailable. An agent may have created its directory again just before.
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

func (w *world) awaitLeftBehind(g *guest) {
	names := func(c api.Condition) bool {
		return c.State == api.ConditionFailing && c.Code == api.EventWritesLeftBehind && strings.Contains(c.Reason, g.name)
	}
	eventually(func() {
		if !slices.ContainsFunc(g.region.conditions(), names) {
			fail("writes are left behind unnoticed", "of vm %s: %v", g.name, g.region.Run("health"))
		}
	})
}

func (w *world) rewindPool() { w.rewindStorage(pick(w, sharedPools)) }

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
	w.awaitLeftBehind(g)
	w.checkDisks(g)
	w.writeEverywhere(g)
	w.checkBackup(w.backUpGuest(g))
	w.pruneTo(1)
	w.checkBackup(later)
	if w.coin() {
		w.setPower(g, false)
		w.replace(later)
	}
	w.leaveSharedPool(g)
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
		w.outliveHostsAfter(lateChanges[pick(w, slices.Sorted(maps.Keys(lateChanges)))], pick(w, sharedPools))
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
	w.run(r, "backup-store attach vault --url %s --recovery-key %s --take-over", w.path("vault"), w.keyFile)
	w.followAdvice(r, func() {
		if vm := g.vm(); !vm.On() { // the restored state may not know that it was started
			w.run(r, "vm start %s --no-wait", g.name)
		}
		w.locateNow(g)
	})
	w.checkDisks(g)
	w.finishRebuild()
	w.leaveSharedPool(g)
}
