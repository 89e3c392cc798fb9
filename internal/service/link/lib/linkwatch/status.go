package linkwatch

import (
	"context"
	"time"
)

// State is the result of the probes of one link to one peer.
type State string

// The states of a link. It is empty until the probes have a result, and while the peer answers on neither link.
const (
	Up       State = "up"
	Down     State = "down"
	Unstable State = "unstable" // it works now, but was interrupted repeatedly
)

const (
	downTicks    = 60 // of silence, from which a link is reported as down
	confirmTicks = 30
)

// States returns the state of each Link, by the name of the peer.
func (m *Monitor) States() map[string][2]State {
	m.mu.Lock()
	defer m.mu.Unlock()
	states := map[string][2]State{}
	for _, r := range m.routes {
		if r.probed() {
			states[r.Name] = [2]State{m.state(r, Primary), m.state(r, Fallback)}
		}
	}
	return states
}

func (m *Monitor) state(r *route, link Link) State {
	recent := func(at time.Time) bool { return time.Since(at) < downTicks*m.config.Tick }
	p := &r.paths[link]
	flaps := len(p.interruptions) == flapsMin && time.Since(p.interruptions[0]) < FlapWindow
	switch {
	case recent(p.answered) && flaps:
		return Unstable
	case recent(p.answered):
		return Up
	case p.lost() && recent(r.paths[link.other()].answered) && !recent(r.started):
		return Down
	}
	return ""
}

// PrimaryWorks is false if this node reaches its peers only through the fallback link. It waits for a new probe, so
// that it judges a change of the host that has just been made.
func (m *Monitor) PrimaryWorks(ctx context.Context) bool {
	begun := time.Now()
	for tick := 0; ; tick++ {
		peers, answered, lost := m.countPrimaries(begun)
		if peers == 0 || answered > 0 {
			return true
		}
		if lost == peers || tick == confirmTicks {
			return lost == 0
		}
		if !m.pause(ctx, 1) {
			return false
		}
	}
}

func (m *Monitor) countPrimaries(since time.Time) (peers, answered, lost int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.routes {
		if !r.probed() {
			continue
		}
		peers++
		if r.paths[Primary].answered.After(since) {
			answered++
		}
		if r.paths[Primary].lost() {
			lost++
		}
	}
	return peers, answered, lost
}
