package lifecycle_test

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// smallWriteBytes is what a backup reads at most after a write of one sector, which may touch two blocks of its store.
const smallWriteBytes = 512 << 10

// prepareStandbyMigration picks a guest with local disks, and gives it a backup and a current standby that it can migrate onto.
func (w *world) prepareStandbyMigration(conditions ...func(*guest) bool) *guest {
	g := pick(w, w.guests, append(conditions, movable, w.atHome, w.allLocal)...)
	if g == nil {
		return nil
	}
	for _, s := range list[api.Snapshot](g.region, "snapshots") {
		if s.VMID == g.vm().ID {
			w.confirm(g.region, "vm snapshot delete %s %s", g.name, s.OwnName())
		}
	}
	w.backUpGuest(g)
	if g.running {
		w.writeTo(g, w.noise(sectorBytes)) // the standby gets it, so only the change record tells the next backup
	}
	w.setStandby(g, automatic)
	if !w.allowed(g.region, "vm migrate %s --copy-storage", g.name) { // e.g. it has a linked clone
		return nil
	}
	return g
}

// migrateOntoStandby must repair the standby first, swap the copies, and keep backups and rounds incremental.
func (w *world) migrateOntoStandby() {
	g := w.prepareStandbyMigration()
	if g == nil {
		return
	}
	standby := g.standbyCopies()
	former := w.locate(g)
	if w.coin() {
		w.note("# the standby of vm %s is damaged", g.name)
		g.region.writeVolume(standby[0].path, 0, w.noise(sectorBytes))
	}
	if g.running {
		w.writeTo(g, w.noise(sectorBytes))
	}
	w.run(g.region, "vm migrate %s --copy-storage", g.name)
	w.checkIncremental(g, 2*smallWriteBytes)
	for i, now := range g.standbyCopies() {
		if w.locate(g)[now.disk].path != standby[i].path || now.path != former[now.disk].path {
			fail("a migration does not swap a VM's disks and its standby", "disk %s of vm %s", now.disk, g.name)
		}
	}
}

// checkIncremental compares the next round and the next backup with the model, and limits what they read.
func (w *world) checkIncremental(g *guest, readMax int64) {
	if hasStandby(g) {
		eventually(func() {
			if status := g.standbyStatus(); status.State != api.StandbyReady || status.ReadBytes > readMax {
				fail("a round reads unchanged data", "%+v", status)
			}
		})
		w.checkStandby(g)
	}
	b := w.backUpGuest(g)
	w.checkBackup(b)
	if row := get[api.Backup](w.east, "backups/"+b.name); row.FullRead != "" || row.ReadBytes > readMax {
		fail("a backup reads unchanged data", "backup %s read %d bytes: %s", b.name, row.ReadBytes, row.FullRead)
	}
}

// The phases of a migration onto a standby.
const (
	phaseVerify = iota
	phaseUpdate
	phaseMemory
	phaseCommitted
	phaseCount
)

// interruption is a failure at one end of a migration.
type interruption struct {
	phase         int
	target, power bool // otherwise it hits the source, and only the agent
}

func (w *world) interruptMigration() {
	w.interruptMigrationBy(interruption{phase: w.random.IntN(phaseCount), target: w.coin(), power: w.coin()})
}

// interruptMigrationBy may end with the guest on either host. Its disks, its standby and its next backup must have every byte.
func (w *world) interruptMigrationBy(fault interruption) {
	g := w.prepareStandbyMigration(running)
	if g == nil {
		return
	}
	r := g.region
	host := w.hostOf(g)
	if fault.target {
		host = r.Node(g.standbyStatus().Node)
	}
	w.writeTo(g, w.noise(mib/2))
	w.migrateUntil(g, fault.phase, "--to "+g.standbyStatus().Node)
	w.note("# %s fails: %+v", host.Name, fault)
	host.Kill()
	if fault.power {
		r.endGuests(host)
	}
	boot(host)
	r.awaitNodes()
	w.awaitGuests(r)
	w.writeTo(g, w.noise(sectorBytes))
	w.checkBackup(w.backUpGuest(g))
	w.checkStandby(g)
}

// migrateUntil starts a slow migration onto the standby, and returns as soon as it has reached a phase.
func (w *world) migrateUntil(g *guest, phase int, target string) {
	status := g.standbyStatus()
	marker := filepath.Join(g.region.Node(status.Node).DataDir(), "standby-written", g.region.replicaOf(status.Volumes[0]).OfID)
	w.run(g.region, "vm migrate %s %s --copy-storage --bandwidth-limit 32MiB --no-wait", g.name, target)
	present := func() int {
		state, _ := os.ReadFile(marker) // a missing file shows no phase
		copying := func(t api.Task) bool { return !t.Ended() && strings.HasPrefix(t.Step, api.MigrationPhaseCopying) }
		switch {
		case g.standbyStatus().From == status.Node:
			return phaseCommitted
		case len(filter(list[api.Task](g.region, "tasks"), copying)) > 0:
			return phaseMemory
		case string(state) == "partial":
			return phaseUpdate
		}
		return phaseVerify
	}
	for began := time.Now(); present() < phase; harness.Pause(5 * time.Millisecond) {
		if time.Since(began) > *settleTime {
			fail("a migration does not advance", "vm %s is in phase %d", g.name, present())
		}
	}
}

// loseSourceOfMigration must fail over to the last round, although the migration has overwritten it in the volumes.
func (w *world) loseSourceOfMigration() {
	if g := w.prepareStandbyMigration(running, w.alone); g != nil {
		w.failOverAfter(g, func() { w.migrateUntil(g, phaseMemory, "") })
	}
}
