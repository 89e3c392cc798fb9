package sanpool

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

const (
	tickEvery    = time.Second
	tidyEvery    = time.Minute
	failurePause = 3 * time.Second
)

// chore is recurring work on one pool. Each runs by itself, so that a command which hangs delays no other.
type chore struct {
	what     string
	run      func(context.Context, plugins.PoolSpec) error
	pause    time.Duration // at least, between two runs
	anywhere bool          // also on a node that does not have the pool any more

	busy    atomic.Bool // whoever sets it owns the fields below
	ended   time.Time
	failure string
}

func (s *Storage) chores() []*chore {
	return []*chore{
		{what: "release the volumes", run: s.Sweep, anywhere: true},
		{what: "extend the volumes", run: s.GrowAhead},
		{what: "tidy the volume group", run: s.Tidy, pause: tidyEvery, ended: time.Now()},
	}
}

// Run looks after all SAN pools until ctx ends. It sleeps while there are none.
func (s *Storage) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	var chores map[string][]*chore
	for ctx.Err() == nil {
		view := s.view()
		var tick <-chan time.Time
		current := map[string][]*chore{}
		for group := range fsm.SANGroups.All(view) {
			tick = time.After(tickEvery)
			row := fsm.Pools.Get(view, group.Name)
			current[row.ID] = chores[row.ID]
			if current[row.ID] == nil {
				current[row.ID] = s.chores()
			}
			for _, c := range current[row.ID] {
				if (c.anywhere || row.On(s.node.Name())) && !c.busy.Swap(true) {
					running.Go(func() { s.runChore(ctx, c, plugins.PoolSpec{Name: row.Name, SAN: row.SAN}) })
				}
			}
		}
		chores = current
		select {
		case <-ctx.Done():
		case <-tick:
		case <-s.unpinned:
		case <-fsm.Pools.Watch(view):
		}
	}
}

func (s *Storage) runChore(ctx context.Context, c *chore, spec plugins.PoolSpec) {
	defer c.busy.Store(false)
	if time.Since(c.ended) < c.pause || s.node.Epoch() == 0 || c.failure != "" && time.Since(c.ended) < failurePause {
		return
	}
	err := c.run(ctx, spec)
	c.ended = time.Now()
	if err == nil {
		c.failure = ""
		return
	}
	if err.Error() != c.failure && ctx.Err() == nil {
		s.node.Log().Warn("cannot "+c.what+" of a SAN pool; retrying", "pool", spec.Name, "error", err)
	}
	c.failure = err.Error()
}
