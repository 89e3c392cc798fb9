package lifecycle_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// victim is what a fault does to a guest. It comes from the bytes in pools and stores, and not from the product's inventory.
type victim struct {
	lost     []string            // names of disks
	replaced []string            // disks that the recovery may change
	volumes  []string            // IDs of the volumes of the lost disks
	spared   map[string]diskFile // the other disks
	promoted *api.StandbyPromotion
	copies   []survivor
}

// survivor is one disk in a copy. It has survived as long as its path exists.
type survivor struct {
	name, disk, path string
	data             []byte
	taken            time.Time // zero for a standby, which has to follow a rollback
	standby          bool
}

func (s survivor) exists() bool {
	_, err := os.Stat(s.path)
	return err == nil
}

// spreadCopies leaves copies of a guest in a random order of age, each with other bytes.
func (w *world) spreadCopies(g *guest) {
	if len(g.region.hosts) > 1 && !hasStandby(g) && w.allLocal(g) && w.coin() {
		w.addStandbyTo(g)
	}
	for _, choice := range w.random.Perm(4)[:3] {
		switch {
		case choice == 0 && w.atHome(g):
			w.backUpGuest(g)
		case choice == 1 && w.atHome(g):
			w.run(w.east, "backup create %s --store offsite", g.name)
		case choice == 2 && hasStandby(g):
			w.checkStandby(g)
		case choice == 3 && g.replicated:
			w.sync()
		}
		if g.running {
			w.writeEverywhere(g)
		}
	}
}

// markVictim reads every copy of a guest, just before a fault destroys the named disks.
func (w *world) markVictim(g *guest, lost []string) {
	g.remember()
	vm := g.vm()
	v := &victim{lost: lost, replaced: lost, spared: map[string]diskFile{}}
	for name, file := range w.locate(g) {
		if slices.Contains(lost, name) {
			v.volumes = append(v.volumes, file.id)
		} else {
			v.spared[name] = file
		}
	}
	if vm.Standby != nil {
		eventually(func() { v.copies = g.standbyCopies() })
		v.promoted = g.standbyStatus().Promoted
	}
	v.copies = slices.Concat(v.copies, w.setAsideCopies(g, vm.ID), w.backupCopies(g, vm.ID))
	if g.replicated {
		p := w.points[len(w.points)-1]
		for disk, data := range p.guests[g].disks {
			v.copies = append(v.copies, survivor{name: "the other region", disk: disk, path: w.dir, data: data, taken: p.taken})
		}
	}
	g.victim = v
}

func (g *guest) standbyCopies() (copies []survivor) {
	status := g.standbyStatus()
	if status.State != api.StandbyReady {
		fail("a standby does not become ready", "%+v", status)
	}
	for i, d := range g.vm().Disks {
		path := g.region.volumePath(g.region.replicaOf(status.Volumes[i]))
		data := g.region.readVolume(path)
		copies = append(copies, survivor{name: "the standby", disk: d.Name, path: path, data: data, standby: true})
	}
	return copies
}

func (w *world) setAsideCopies(g *guest, id string) (copies []survivor) {
	volumes := list[api.Volume](g.region, "volumes")
	for _, item := range list[api.TrashItem](g.region, "trash") {
		if item.Volume != nil {
			volumes = append(volumes, *item.Volume)
		}
	}
	for _, stored := range list[api.Replica](g.region, "replicas") {
		at := slices.IndexFunc(volumes, func(v api.Volume) bool { return v.ID == stored.OfID && v.SetAside != nil && v.SetAside.VMID == id })
		if at < 0 || stored.State != api.ReplicaReady {
			continue
		}
		path := g.region.volumePath(stored)
		var data []byte
		if catch(func() { data = g.region.readVolume(path) }) == nil { // an earlier fault may have destroyed it
			aside := volumes[at].SetAside
			copies = append(copies, survivor{name: "volume " + volumes[at].Name, disk: aside.Disk, path: path, data: data, taken: aside.Time})
		}
	}
	return copies
}

// backupCopies reads the guest's backups with the recovery keys.
func (w *world) backupCopies(g *guest, id string) (copies []survivor) {
	for _, b := range list[api.Backup](g.region, "backups") {
		if b.VMID != id || !b.Good() || !slices.Contains(stores, b.Store) {
			continue
		}
		out := filepath.Join(w.t.TempDir(), "disks")
		if w.east.Run("backup", "extract", "--url", w.path(b.Store), "--recovery-key", w.keyOf(b.Store), b.Name, "--out", out).Status != 0 {
			continue // it shares a damaged block
		}
		for _, d := range b.Disks {
			data := readRaw(filepath.Join(out, d.Name+".raw"))
			copies = append(copies, survivor{name: "backup " + b.Name, disk: d.Name, path: w.path(b.Store), data: data, taken: b.Time})
		}
	}
	return copies
}

func struck(g *guest) bool { return g.victim != nil }

// hopeless reports whether a fault has left no copy of any disk that it destroyed.
func hopeless(g *guest) bool {
	return struck(g) && !slices.ContainsFunc(g.victim.copies, func(s survivor) bool {
		return s.exists() && slices.Contains(g.victim.lost, s.disk)
	})
}

// recoverVictims follows the advice until every guest with a surviving copy is back, and checks that it has the newest one.
func (w *world) recoverVictims(r *region) {
	w.followAdvice(r, w.checkRecovered)
	for _, g := range filter(w.guests, struck) {
		if !hopeless(g) {
			w.checkNewest(g)
			w.forgetVictim(g)
		}
	}
}

func (w *world) checkRecovered() {
	for _, g := range w.guests {
		if !hopeless(g) {
			w.checkReplaced(g)
		}
	}
}

func (w *world) checkReplaced(g *guest) {
	for name, file := range w.locateNow(g) {
		if struck(g) && slices.Contains(g.victim.volumes, file.id) {
			fail("a VM still has its lost volume", "disk %s of vm %s", name, g.name)
		}
	}
}

func (w *world) checkNewest(g *guest) {
	v := g.victim
	before := maps.Clone(g.disks)
	copies := filter(v.copies, survivor.exists)
	if g.failedOverSince(v.promoted) { // its max_loss has accepted that a backup may be newer
		copies = filter(copies, func(s survivor) bool { return s.standby })
	}
	for name, file := range w.locate(g) {
		got := g.region.readVolume(file.path)
		subject := fmt.Sprintf("disk %s of vm %s", name, g.name)
		if g.disks[name] != nil && !slices.Contains(v.replaced, name) {
			compare("a recovery changes a healthy disk", subject, got, g.disks[name])
		}
		_, last := g.heldDuring(name, got)
		if last < 0 && len(withoutZeros(got)) > 0 && g.disks[name] != nil {
			fail("a recovered disk has bytes that its guest never had", "%s\n%s", subject, w.plans)
		}
		if slices.Contains(v.lost, name) {
			w.checkDescent(g, name, got, copies)
		}
		g.disks[name] = got
	}
	generation := g.generation
	g.wentBack()
	if !g.running && g.promotedSince(v.promoted) && maps.EqualFunc(before, g.disks, bytes.Equal) {
		// The standby had every write of the stopped guest. The cluster keeps the ID only if it can be sure of that.
		g.generation = generation
		g.mayRenew = true
	}
}

func (g *guest) failedOverSince(before *api.StandbyPromotion) bool {
	return g.promotedSince(before) && g.standbyStatus().Promoted.Task == ""
}

func (g *guest) promotedSince(before *api.StandbyPromotion) bool {
	if !hasStandby(g) {
		return false
	}
	now := g.standbyStatus().Promoted
	return now != nil && (before == nil || now.At.After(before.At))
}

func withoutZeros(data []byte) []byte { return bytes.TrimRight(data, "\x00") }

// heldDuring returns the first and the last moment at which a disk had these bytes, at any size; -1: it never had them.
func (g *guest) heldDuring(disk string, data []byte) (first, last int) {
	first, last = -1, -1
	data = withoutZeros(data)
	for i, m := range g.history {
		if rest, found := bytes.CutPrefix(m.disks[disk], data); !found || m.disks[disk] == nil || bytes.Count(rest, []byte{0}) < len(rest) {
			continue
		}
		if first < 0 {
			first = i
		}
		last = i
	}
	return first, last
}

// forgetVictim takes what the fault itself has destroyed out of the inventory.
func (w *world) forgetVictim(g *guest) {
	for _, id := range g.victim.volumes {
		delete(w.inventory, item{g.region.name, "volume", id})
	}
	for _, s := range g.snapshots {
		delete(w.inventory, item{s.region.name, "snapshot", s.name})
	}
	g.victim = nil
}

// giveUpVictims removes the disks of which nothing is left, or their guests.
func (w *world) giveUpVictims() {
	for _, g := range filter(w.guests, struck) {
		lost := g.victim.lost
		spared := g.victim.spared
		w.forgetVictim(g)
		if !slices.ContainsFunc(lost, func(disk string) bool { return !strings.HasPrefix(disk, "x") }) {
			w.setPower(g, false)
			for _, disk := range lost {
				w.detach(g, disk)
			}
			continue
		}
		w.confirm(g.region, "vm delete %s", g.name)
		for name, file := range spared { // a separate volume stays without its guest, and the others go to the trash
			compare("a recovery changes a healthy disk", "disk "+name+" of vm "+g.name, g.region.readVolume(file.path), g.disks[name])
			delete(w.inventory, item{g.region.name, "volume", file.id})
		}
		w.guests = filter(w.guests, func(other *guest) bool { return other != g })
		w.createGuest()
	}
}
