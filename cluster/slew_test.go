package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

func TestATimeThatIsAheadAdvancesAndRejoinsTheClocks(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{8 * time.Hour, 365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := fsmtest.NewMachine()
			nodes := []*Server{{state: m.FSM}, {state: m.FSM}, {state: m.FSM}}
			write := func(at time.Time) {
				e := fsm.TrimTasks.Entry(fsm.TasksTrim{})
				e.Time = at
				if _, _, err := m.Append(e); err != nil {
					t.Fatal(err)
				}
			}
			write(time.Now().Add(lead))
			for round := range 13 {
				want := max(0, lead-time.Duration(round)*lead/10)
				if round%2 == 1 { // otherwise the cluster is idle
					write(nodes[round%3].Time())
					nodes[0] = &Server{state: m.FSM} // a restart
				}
				for _, n := range nodes {
					if n.TimeAhead() != want || time.Until(n.Time()) != want {
						t.Fatalf("round %d: %v ahead at %v, want %v", round, n.TimeAhead(), n.Time(), want)
					}
				}
				<-time.After(lead)
			}
		})
	}
}
