package daemon

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

var errFakeStart = errors.New("a command would have started")

// fakeRunner runs nothing.
type fakeRunner struct{ plugins.Runner }

func (fakeRunner) Start(context.Context, plugins.Command) error { return errFakeStart }

func TestOnlyTheServiceOfARealHostTouchesItsMachine(t *testing.T) {
	for bits := range 8 {
		simulated := bits&1 != 0
		m := Machine{Simulated: func() bool { return simulated }, SimulatedDir: t.TempDir(), Systemd: bits&2 != 0}
		if bits&4 != 0 {
			m.Runner = fakeRunner{}
		}
		ownsHost := !simulated && m.Systemd
		boot := m.bootID()
		started := errors.Is(m.powerOff(t.Context()), errFakeStart)
		if started != (ownsHost && m.Runner != nil) || (m.resetObstacle() == "") != ownsHost || (m.bootID() != boot) != simulated {
			t.Errorf("simulated %t, %+v: power-off %t, reset obstacle %q", simulated, m, started, m.resetObstacle())
		}
	}
}

func TestOnlyATimelyResetPasses(t *testing.T) {
	for name, c := range map[string]struct {
		silent time.Duration
		after  *probe
		passes bool
	}{
		"in time":         {2 * time.Second, &probe{Boot: "new"}, true},
		"unmeasured":      {0, &probe{Boot: "new"}, false},
		"late":            {6 * time.Second, &probe{Boot: "new"}, false},
		"never":           {time.Hour, nil, false},
		"no return":       {2 * time.Second, nil, false},
		"agent restarted": {2 * time.Second, &probe{Boot: "old"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			result, err := timeReset(t.Context(), probe{Boot: "old"}, 3*time.Second, func() (probe, error) {
				switch passed := time.Since(began); {
				case passed <= c.silent:
					return probe{Boot: "old", Stalled: passed}, nil
				case passed < time.Minute || c.after == nil:
					return probe{}, os.ErrDeadlineExceeded
				}
				return *c.after, nil
			})
			if (err == nil) != c.passes || c.passes && (result.Reset != c.silent || result.Return != time.Minute) {
				t.Errorf("%s: %+v, %v", name, result, err)
			}
		})
	}
}

func TestTheHostsWaitForAnAgentThatHasJustReturned(t *testing.T) {
	returned := time.Now()
	stranded := strandedGuests{seen: returned}
	view := fsm.New().Read()
	if !stranded.hold(view, returned.Add(time.Second)) || stranded.hold(view, returned.Add(returnTime)) {
		t.Errorf("want the hosts to stay on for %v", returnTime)
	}
}
