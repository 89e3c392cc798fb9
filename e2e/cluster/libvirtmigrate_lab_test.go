//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// TestRealGuestMigrates moves a guest of QEMU between two nodes while it counts,
// and kills whatever takes part. It is started once, executes at one node at a
// time, loses no number that its disk was told to have, and repeats none to
// others.
func TestRealGuestMigrates(t *testing.T) {
	t.Parallel()
	g := &counting{guests: startGuests(t)}
	g.lan = startLAN(t, g.lab.Nodes()[:2]...)
	file := filepath.Join(t.TempDir(), "traveller.hcl")
	if err := os.WriteFile(file, []byte(travellerFile), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("cluster", "set", "--trash-retention", "0s") // the steps look for leftover files in the pools
	g.Must("apply", "-f", file)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	g.say(countOn)
	g.counts(t)
	g.runner = watchRunner(t, g.guests)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"ThePlanNamesALongPause", g.plansItsPause},
		{"OverAndBack", g.overAndBack},
		{"NothingMovesThatCannot", g.cannot},
		{"CancelledTwice", g.cancelled},
		{"SourceKilledWhilePreparing", g.killed("source", "")},
		{"DestinationKilledWhilePreparing", g.killed("destination", "")},
		{"LeaderKilledWhilePreparing", g.killed("leader", "")},
		{"LibvirtKilledAtTheSourceWhilePreparing", g.killed("libvirt at the source", "")},
		{"LibvirtKilledAtTheDestinationWhilePreparing", g.killed("libvirt at the destination", "")},
		{"SourceKilledWhileCopying", g.killed("source", copying)},
		{"DestinationKilledWhileCopying", g.killed("destination", copying)},
		{"LeaderKilledWhileCopying", g.killed("leader", copying)},
		{"SourceAndLeaderKilledAtOnce", g.killed("source and leader", copying)},
		{"LibvirtKilledAtTheSource", g.killed("libvirt at the source", copying)},
		{"LibvirtKilledAtTheDestination", g.killed("libvirt at the destination", copying)},
		{"TheDestinationDiesForGood", g.diesForGood},
		{"SeveralAreDrainedTogether", g.drainedTogether},
		{"OnASharedDisk", g.sharedDisk},
		{"DrainedOverAndBack", g.drained},
		{"SourceKilledAtTheCommit", g.killedAtTheCommit("source")},
		{"DestinationKilledAtTheCommit", g.killedAtTheCommit("destination")},
		{"LeaderKilledAtTheCommit", g.killedAtTheCommit("leader")},
		{"LibvirtKilledAtTheSourceAtTheCommit", g.killedAtTheCommit("libvirt at the source")},
		{"LibvirtKilledAtTheDestinationAtTheCommit", g.killedAtTheCommit("libvirt at the destination")},
		{"NodeAndLeaderKilledWhileTheDiskChangesOver", func(t *testing.T) { g.diskMoves(t, "node and leader", 99, "local") }},
		{"KilledWhileItIsKeptAndCopied", g.kept},
		{"ItsAddressIsFoundByARP", g.foundByARP},
		{"WithItsSnapshotAndTheDestinationKilled", g.killed("destination", api.MigrationPhaseSnapshots)},
	} {
		if !t.Run(step.name, step.run) {
			return // what follows is about a guest in another state
		}
		g.runner.check(t)
		g.lan.check(t)
	}
	g.expect(fmt.Sprintf(compareDisk, g.last), "DISK-WHOLE")
	t.Logf("%d numbers are on the disk, %d were sent; the runner was looked at %d times", g.last, g.lan.reached(), g.runner.looks.Load())
	t.Run("KilledWhileItIsPutBack", g.putBack) // last: it sends numbers again
	g.runner.check(t)
}
