//go:build e2e

package lifecycle_test

import (
	"os"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const largeDiskSteps = "layout:1 large-disk:1"

func TestALargeDiskGoesThroughEveryOperation(t *testing.T) {
	t.Parallel()
	simulated.examine(t, "fixed", parseSteps(t, largeDiskSteps))
}

func TestAGuestOnASANGoesThroughEverydayEvents(t *testing.T) {
	t.Parallel()
	simulated.examine(t, "fixed", parseSteps(t, "layout:2 san:1"))
}

func TestEverydayEventsMeetEachLayout(t *testing.T) {
	t.Parallel()
	const steps = " write:1 clone:1 migrate:1 add-disk:1 add-disk:2 grow:1 snapshot:1 rollback:1 move-volume:1 move-volume:2 backup:1 " +
		"restore-replace:1 restore-deleted:1 drain:1 lose-host:1"
	examineInParallel(t, map[string]string{"shared": "layout:5" + steps, "mixed": "layout:9" + steps})
}

func TestALocalPoolOutlivesTheSystemDiskOfItsHost(t *testing.T) {
	t.Parallel()
	examineInParallel(t, map[string]string{"restored-disk": "layout:3 lose-system-disk:3", "added-disk": "layout:3 lose-system-disk:1"})
}

func TestTheNewestBackupRevealsAForgottenPromotion(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.guests[0]
		w.setStandby(g, automatic)
		w.checkStandby(g)
		promote := func() { w.confirm(w.east, "standby promote %s", g.name) }
		w.loseSystemDisksAfter(g, promote, func() []*harness.Node { return w.east.Nodes })
	})
}

func TestTheNewestBackupRevealsAReturnFromTheTrash(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.guests[0]
		w.confirm(w.east, "vm delete %s", g.name)
		bringBack := func() { w.run(w.east, "trash restore vm/%s", g.name) }
		w.loseSystemDisksAfter(g, bringBack, func() []*harness.Node { return w.east.Nodes })
	})
}

func TestARehearsalWritesNothingToSharedStorage(t *testing.T) {
	t.Parallel()
	examineInParallel(t, map[string]string{"nas": "layout:7 rehearse:1", "san": "layout:3 san:1 rehearse:2"})
}

func TestTheWorkOfADeadNodeInASharedPoolEndsOrFails(t *testing.T) {
	t.Parallel()
	examineInParallel(t, map[string]string{
		"restore":      "layout:5 lose-host-in-task:5",
		"restore-copy": "layout:5 lose-host-in-task:1",
		"clone":        "layout:5 lose-host-in-task:3",
		"create":       "layout:5 lose-host-in-task:8",
		"import":       "layout:5 lose-host-in-task:6",
		"move":         "layout:9 lose-host-in-task:7",
	})
}

func TestARestoreThatLosesItsBackupFallsBackToAnOlderOne(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.createSharedGuest("san", "")
		if w.hostOf(g).Name != "node1" { // which has the store vault
			w.run(w.east, "vm migrate %s --to node1", g.name)
		}
		w.run(w.east, "backup create %s --store offsite", g.name)
		w.writeEverywhere(g)
		w.loseHostDuring("restore")
		w.checkDisks(g)
	})
}

func examineInParallel(t *testing.T, scenarios map[string]string) {
	for name, steps := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulated.examine(t, "fixed", parseSteps(t, steps))
		})
	}
}

func TestDisksThatARecoveryPointLacksKeepTheirHardware(t *testing.T) {
	t.Parallel()
	const steps = "layout:0 replicate:1 add-nic:1 add-disk:1 sync:1 remove-nic:1 failover:1 add-nic:1 add-disk:1 forced-failover:1 " +
		"add-disk:1 add-nic:1 failover:1"
	simulated.examine(t, "fixed", parseSteps(t, steps))
}

func TestADestroyedStoreHidesNoBackupThatIsNewerThanTheStandby(t *testing.T) {
	t.Parallel()
	simulated.examine(t, "fixed", parseSteps(t, "layout:2 standby-add:110 standby-add:107 lose-majority:53"))
}

func TestAForgottenRoundOfAStandbyOutranksAnOlderBackup(t *testing.T) {
	t.Parallel()
	w := newWorld(t, simulated)
	broken := catch(func() {
		w.protectedCluster()
		r := w.east
		g := w.guests[1]
		state := w.path("state")
		passphrase := w.save("passphrase", "a sufficiently long phrase")
		w.run(r, "cluster backup --out %s --passphrase-file %s", state, passphrase)
		w.writeTo(g, w.noise(4096))
		w.checkStandby(g)
		files := w.locate(g)
		w.markVictim(g, g.disks.names())
		r.cutPower(r.Nodes...)
		for _, file := range files {
			check(os.Remove(file.path))
		}
		for _, n := range r.Nodes {
			w.run(r, "reset --config %s --yes", n.ConfigFile())
		}
		w.restoreState(state, passphrase)
		w.recoverVictims(r)
	})
	if broken != nil {
		t.Errorf("%s\n\n%s\n\n%s", broken.rule, strings.Join(w.commands, "\n"), broken.detail)
	}
}

func TestARestoredClusterKeepsOlderAndNewerVolumesOnASAN(t *testing.T) {
	t.Parallel()
	w := newWorld(t, simulated)
	broken := catch(func() {
		w.setUp(layouts[2])
		r := w.east
		older := w.createSharedGuest("san", "")
		state := w.path("state")
		passphrase := w.save("passphrase", "a sufficiently long phrase")
		w.run(r, "cluster backup --out %s --passphrase-file %s", state, passphrase)
		guests := []*guest{older, w.createSharedGuest("san", "")}
		w.run(r, "vm snapshot create %s later", older.name)
		snapshots := list[api.Snapshot](r, "snapshots")
		for _, g := range guests {
			w.writeTo(g, w.noise(4096))
		}
		r.cutPower(r.Nodes...)
		for _, n := range r.Nodes {
			w.run(r, "reset --config %s --yes", n.ConfigFile())
		}
		w.restoreState(state, passphrase)
		w.followAdvice(r, func() {
			for _, g := range guests {
				vm := g.vm()
				g.running = vm.On()
				w.locateNow(g)
			}
			r.checkSnapshotsListed(snapshots)
		})
		for _, g := range guests {
			w.setPower(g, true)
			w.checkDisks(g)
		}
	})
	if broken != nil {
		t.Errorf("%s\n\n%s\n\n%s", broken.rule, strings.Join(w.commands, "\n"), broken.detail)
	}
}

func TestTheRevertOfADeletionKeepsTheWritesSinceAMigrationOntoTheStandby(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.guests[0]
		w.setStandby(g, automatic)
		revision := g.vm().Modified
		w.run(w.east, "vm migrate %s --copy-storage --to %s", g.name, g.standbyStatus().Node)
		w.checkStandby(g)
		w.writeEverywhere(g)
		w.confirm(w.east, "vm delete %s", g.name)
		w.run(w.east, "revert vm/%s --to %d", g.name, revision)
		w.check()
	})
}
