package locks

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// Consider does the work that a call of Locked has left for Run.
func (e *Engine) Consider(ctx context.Context, agent Agent) { e.consider(ctx, agent, <-e.requests) }

// FollowPools does what Run does when a pool changes.
func (e *Engine) FollowPools() { e.followPools() }

// Probe is Locked without a limit on its time, so that the speed of the machine does not decide.
func (e *Engine) Probe(pool *api.Pool, volumeID string) bool {
	<-e.probe(pool, volumeID).done
	return e.locked(pool, volumeID)
}
