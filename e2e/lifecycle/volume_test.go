package lifecycle_test

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

func (w *world) createGuest() {
	g := &guest{name: w.newName("new"), region: w.east, running: true, disks: disks{"root": make([]byte, mib)}}
	firmware := pick(w, []string{"", withTPM})
	w.run(w.east, "vm create %s --memory 256MiB --disk 1MiB --network none --pool %s %s", g.name, w.nextPool(), firmware)
	w.addGuest(g)
}

func (w *world) moveVolume() { w.moveVolumeOf(pick(w, w.guests)) }

// moveVolumeOf moves any disk but the separate volume, whose block declares where it is. A disk block only says where it was created.
func (w *world) moveVolumeOf(g *guest) {
	w.moveVolumeNamed(g, pick(w, g.disks.names(), func(name string) bool { return name != "data" }))
}

func (w *world) moveVolumeNamed(g *guest, disk string) {
	present := w.locate(g)[disk].pool
	pool := "fast"
	if present == pool {
		pool = "local"
	}
	if present != "nas" && slices.Contains(w.storage.pools, "nas") && !hasStandby(g) && w.random.IntN(3) > 0 {
		pool = "nas"
	}
	if w.allowed(g.region, "volume move %s --pool %s", g.volumeOf(disk), pool) {
		w.moveTo(g, disk, pool)
	}
}

func (w *world) moveTo(g *guest, disk, pool string) {
	w.run(g.region, "volume move %s --pool %s", g.volumeOf(disk), pool)
}

func (g *guest) volumeOf(disk string) string {
	return filter(g.vm().Disks, func(d api.Disk) bool { return d.Name == disk })[0].Volume
}

func (w *world) detachDisk() {
	g := pick(w, w.guests, unreplicated)
	if g == nil {
		return
	}
	if added := pick(w, g.disks.names(), func(name string) bool { return strings.HasPrefix(name, "x") }); added != "" {
		w.detach(g, added)
	}
}

func (w *world) detach(g *guest, disk string) {
	w.confirm(g.region, "vm disk detach %s %s --delete", g.name, disk)
	delete(g.disks, disk)
}

// renameDisk gives a disk another name while copies of it are made.
func (w *world) renameDisk() {
	g := pick(w, w.guests, unreplicated)
	if g == nil {
		return
	}
	disk := pick(w, g.disks.names())
	w.setPower(g, false)
	w.run(g.region, "vm disk rename %s %s renamed", g.name, disk)
	if hasStandby(g) {
		w.run(g.region, "standby sync %s", g.name)
	}
	eventually(func() { w.run(g.region, "vm disk rename %s renamed %s", g.name, disk) }) // a policy may be backing it up
	w.setPower(g, true)
}

// linkedClone checks that a clone keeps its bytes while its source is written to or replaced.
func (w *world) linkedClone() {
	source := pick(w, w.guests, func(g *guest) bool { return len(w.disksIn(g, "san")) == 0 }) // its volumes share no data
	if source == nil {
		return
	}
	w.setPower(source, false)
	clone := &guest{name: w.newName("linked"), region: source.region, disks: maps.Clone(source.disks), running: true}
	clone.machine = source.machine
	if !w.allowed(source.region, "vm clone %s %s --linked", source.name, clone.name) {
		return
	}
	w.run(source.region, "vm clone %s %s --linked --start", source.name, clone.name)
	w.writeTo(clone, w.noise(mib/4))
	if b := pick(w, w.backups, w.besideItsVM, func(b *backup) bool { return b.of == source }); b != nil {
		w.replace(b)
	}
	w.setPower(source, true)
	w.writeTo(source, w.noise(mib/4))
	w.checkDisks(clone)
	w.confirm(clone.region, "vm delete %s --purge", clone.name)
}

func (w *world) exportAndImport() {
	if len(w.guests) >= guestsMax {
		return
	}
	source := pick(w, w.guests)
	name := w.newName("imported")
	w.run(source.region, "vm export %s --out %s", source.name, w.path(name))
	w.run(w.east, "vm import %s --name %s --new-macs --pool %s", w.path(name), name, w.nextPool())
	w.addGuest(&guest{name: name, region: w.east, machine: source.machine, disks: maps.Clone(source.disks)})
}

func (w *world) deleteSnapshot() {
	g := pick(w, w.guests)
	if s := pick(w, g.snapshots, w.listed); s.name != "" {
		w.confirm(g.region, "vm snapshot delete %s %s", g.name, s.name)
	}
}

// rescueFromTrash takes a guest from the trash under another name. No file may delete it then.
func (w *world) rescueFromTrash() {
	g := pick(w, w.guests, unreplicated, func(g *guest) bool { return g.disks["data"] == nil || !declared(g) })
	if g == nil {
		return
	}
	w.plans += succeeded(w.try(g.region, "vm delete %s --yes", g.name)).Stderr
	name := w.newName("rescued")
	w.run(g.region, "trash restore vm/%s --as %s", g.name, name)
	if declared(g) {
		fresh := *g
		if slices.Contains(slices.Collect(maps.Values(g.pools)), "nas") { // its disks had been moved for the standby
			fresh.standby = standbySettings{}
		}
		w.apply(&fresh)
		w.confirm(g.region, "vm delete %s --purge", g.name)
	}
	g.name = name
	g.file = ""
}

func (w *world) purgeTrash() { w.confirm(pick(w, w.regions()), "trash purge --all") }
