//go:build e2e

package lifecycle_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestMovesKeepBackupsAndRoundsIncremental(t *testing.T) {
	t.Parallel()
	simulated.script(t, (*world).moveInEveryWay)
}

func TestAMigrationOntoAStandbySurvivesAFailureInEachPhase(t *testing.T) {
	t.Parallel()
	for phase := range phaseCount {
		t.Run(fmt.Sprint("phase", phase), func(t *testing.T) {
			t.Parallel()
			simulated.script(t, func(w *world) { w.interruptBothEnds(phase) })
		})
	}
}

// script plays a fixed scenario with one guest on three hosts.
func (p platform) script(t *testing.T, play func(*world)) {
	w := newWorld(t, p)
	broken := catch(func() {
		w.setUp(layout{zones: []string{"cellar", "hall", "attic"}}) // a standby would leave a zone that its VM migrates into
		w.confirm(w.east, "vm delete db --purge")
		w.guests = w.guests[:1]
		w.inventory = nil // its separate volume stays, but belongs to no guest
		play(w)
		w.checkBackups()
	})
	if broken != nil && *keepDir != "" {
		w.keepEvidence(*keepDir + "/" + t.Name())
	}
	if broken != nil {
		t.Errorf("%s\n\n%s\n\n%s", broken.rule, strings.Join(w.commands, "\n"), broken.detail)
	}
}

func (w *world) interruptBothEnds(phase int) {
	for _, fault := range []interruption{{}, {target: true}, {power: true}, {target: true, power: true}} {
		fault.phase = phase
		w.interruptMigrationBy(fault)
		w.checkDisks(w.guests[0])
	}
	if phase == phaseMemory {
		w.loseSourceOfMigration()
		eventually(w.checkIdle)
		if status := w.guests[0].standbyStatus(); status.From != status.Promoted.To {
			fail("an interrupted migration moves a recovered VM", "%+v", status)
		}
		w.checkDisks(w.guests[0])
	}
}

func (w *world) moveInEveryWay() {
	g := w.guests[0]
	w.run(w.east, "vm disk resize web root --size 4MiB")
	g.disks["root"] = append(g.disks["root"][:mib:mib], make([]byte, 3*mib)...)
	w.writeTo(g, w.noise(4*mib))
	w.addDiskTo(g)
	w.migrateOntoStandby()
	w.migrateOntoStandby()
	copyWholeDisks := func() {
		third := w.east.others(w.hostOf(g), w.east.Node(g.standbyStatus().Node))[0]
		w.plans = ""
		w.allowed(w.east, "vm migrate web --copy-storage --to %s", third.Name)
		if !w.warnedOf("RPO") {
			fail("a plan hides that rounds pause", "%s", w.plans)
		}
		w.run(w.east, "vm migrate web --copy-storage --to %s", third.Name)
	}
	for _, move := range []func(){
		copyWholeDisks,
		func() { w.confirm(w.east, "standby promote web") },
		w.growDisk,
		func() { w.run(w.east, "vm snapshot create web carried") },
		copyWholeDisks,
	} {
		w.writeTo(g, w.noise(sectorBytes))
		move()
		w.writeTo(g, w.noise(sectorBytes))
		w.checkIncremental(g, 2*smallWriteBytes)
		w.checkDisks(g)
	}
	w.setPower(g, false)
	w.migrateOntoStandby()
	w.setPower(g, true)
	w.rename()
	w.migrateOntoStandby()
	w.checkDisks(g)
}

func TestAHostUpdateAndADrainCopyNoDiskOfAVMWithAStandby(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.prepareStandbyMigration()
		own := w.locate(g)["root"]
		standby := g.standbyCopies()[0].path
		w.confirm(w.east, "node update %s --reboot always", own.host.Name)
		w.checkIncremental(g, smallWriteBytes)
		onto := filter(list[struct{ Step string }](w.east, "tasks"), func(t struct{ Step string }) bool {
			return strings.Contains(t.Step, "become the standby")
		})
		if len(onto) != 2 || w.locate(g)["root"] != own || g.standbyCopies()[0].path != standby {
			fail("an update copies disks", "%d migrations have used the standby", len(onto))
		}
		w.empty(w.east, own.host)
		if w.locate(g)["root"].path != standby || g.standbyStatus().Node == own.host.Name {
			fail("a drain ignores the standby", "%+v", g.standbyStatus())
		}
	})
}

// slowSimulator opens disks so slowly that a verification reports its progress.
type slowSimulator struct{ simulator }

func (s slowSimulator) agentConfig(n *harness.Node) string {
	return strings.Replace(s.simulator.agentConfig(n), "40ms", "3s", 1)
}

func TestAMigrationShowsTheVerificationThatItWaitsFor(t *testing.T) {
	t.Parallel()
	slow := simulated
	slow.start = func(*testing.T, []*harness.Node) hypervisor { return slowSimulator{} }
	slow.script(t, func(w *world) {
		w.setStandby(w.guests[0], automatic)
		w.run(w.east, "vm migrate web --copy-storage --no-wait")
		shows := func(t api.Task) bool {
			return t.State == api.TaskPending && strings.Contains(t.Step, api.FormatSize(mib))
		}
		eventually(func() {
			for range 5 { // the leader must not replace it
				if tasks := list[api.Task](w.east, "tasks"); !slices.ContainsFunc(tasks, shows) {
					fail("a waiting migration shows no progress", "%+v", tasks)
				}
				harness.Pause(150 * time.Millisecond)
			}
		})
	})
}
