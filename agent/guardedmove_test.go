//go:build e2e

package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// supervisedTwo is a cluster of two hosts with supervisors, whose guests write to one disk.
func supervisedTwo(t *testing.T) (from, to *supervisedHost) {
	t.Helper()
	_, hosts := newLog(t, "node1", "node2")
	beats := t.TempDir()
	from, to = supervised(t, hosts["node1"], beats), supervised(t, hosts["node2"], beats)
	from.start()
	to.start()
	return from, to
}

// once fails the test if a gen wrote after a later one.
func (s *supervisedHost) once(id string) {
	s.t.Helper()
	raw, err := os.ReadFile(filepath.Join(s.beats, id))
	if err != nil {
		s.t.Fatal(err)
	}
	last := ""
	for line := range strings.Lines(string(raw)) {
		gen, _, _ := strings.Cut(line, " ")
		if len(gen) < len(last) || len(gen) == len(last) && gen < last {
			s.t.Fatalf("gen %s wrote after gen %s", gen, last)
		}
		last = gen
	}
}

func TestAGuestUnderTheLeaseMovesWhileItRuns(t *testing.T) {
	t.Parallel()
	from, to := supervisedTwo(t)
	id := from.run(leased("web"))
	from.writes(id)
	before := from.instance(id)
	to.ask("there", "web", api.MigrateArgs{CopyStorage: true})
	to.arrived("there", "web", from.host)
	to.writes(id)
	after := to.instance(id)
	if after.Guard != api.HALease || after.Gen != before.Gen+1 || !after.StartedAt.Equal(before.StartedAt) {
		t.Errorf("got %+v, want the guest of %+v under the lease", after, before)
	}
	from.ask("back", "web", api.MigrateArgs{CopyStorage: true})
	from.arrived("back", "web", to.host)
	from.writes(id)
	from.once(id)
	for _, s := range []*supervisedHost{from, to} {
		s.until("the supervisor knows nothing else", func(*fsm.View) bool {
			left, _ := filepath.Glob(filepath.Join(s.memory, "guests", "*.pid"))
			return (s == from) == (len(left) == 1)
		})
	}
}

// TestAGuestThatWasHandedOverStaysDead: the agent of its former host dies before it hears
// that the commit holds.
func TestAGuestThatWasHandedOverStaysDead(t *testing.T) {
	t.Parallel()
	from, to := supervisedTwo(t)
	id := from.run(leased("web"))
	from.writes(id)
	gen := from.instance(id).Gen
	var met atomic.Bool
	twist := func(e fsm.Entry) (bool, error) {
		if e.Op != fsm.CommitMigration.Op() {
			return true, nil
		}
		met.Store(true)
		return true, api.Errorf(api.CodeUnknown, "nobody knows")
	}
	from.log.twist.Store(&twist)
	to.ask("there", "web", api.MigrateArgs{CopyStorage: true})
	from.until("it is handed over", func(v *fsm.View) bool { to.leadMoves(v, "there"); return met.Load() })
	from.end()
	to.writes(id)
	from.launch()
	from.log.twist.Store(nil)
	to.arrived("there", "web", from.host)
	if after := to.instance(id); after.Gen != gen+1 || after.Owner != to.name {
		t.Errorf("got %+v", after)
	}
	to.once(id)
}

// TestAGuestThatDoesNotMoveIsFrozenWithTheOthers, or killed on a busy machine, when its
// node is cut off meanwhile; and it goes on there.
func TestAGuestThatDoesNotMoveIsFrozenWithTheOthers(t *testing.T) {
	t.Parallel()
	from, to := supervisedTwo(t)
	id := from.run(leased("web"))
	from.writes(id)
	to.ask("there", "web", api.MigrateArgs{CopyStorage: true, BandwidthBytesMax: api.MigrationBandwidthMin})
	from.until("it migrates", func(v *fsm.View) bool {
		to.leadMoves(v, "there")
		t := fsm.Tasks.Get(v, "there")
		return fsm.Instances.Get(v, id).Migration != nil && strings.Contains(t.Step, api.MigrationPhaseCopying)
	})
	from.mute(true)
	from.until("it stands still, or is dead", func(*fsm.View) bool {
		d, ok := from.domain(id)
		return !ok || d.State != api.InstanceRunning
	})
	from.mute(false)
	from.log.must(t, fsm.CancelTask.Entry(fsm.TaskName{Name: "there"}))
	from.until("it runs here", func(v *fsm.View) bool {
		d, ok := from.domain(id)
		i := fsm.Instances.Get(v, id)
		return ok && d.State == api.InstanceRunning && i.Migration == nil && i.Owner == from.name
	})
	from.writes(id)
	from.once(id)
}
