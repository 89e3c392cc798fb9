package supervise

import (
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/ha/supervisor"
)

// summary is what other goroutines may read of the supervisor's state.
type summary struct {
	epoch      atomic.Uint64
	needsAgent atomic.Bool
}

func (p *Process) summarize(now time.Duration) {
	p.summary.epoch.Store(p.core.Epoch())
	p.summary.needsAgent.Store(p.ending || p.core.NeedsAgent(now))
}

// Summary returns the epoch of the lease, and whether a guest needs the agent. Any goroutine may call it.
func (p *Process) Summary() (epoch uint64, needsAgent bool) {
	return p.summary.epoch.Load(), p.summary.needsAgent.Load()
}

// Tell hands over an event that does not come from the agent's session, or drops it if too many are waiting. Any goroutine may call it.
func (p *Process) Tell(e supervisor.Event) {
	select {
	case p.in <- input{event: e}:
	default:
	}
}
