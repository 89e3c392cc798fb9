package control

import (
	"context"
	"math"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

// Times of clearing away.
const (
	trimTokensPause = time.Minute
	trimTasksPause  = time.Hour
)

// runHygiene deletes what nobody needs any more.
func (c *Control) runHygiene(ctx context.Context) error {
	var trimmed time.Duration // when tasks were; the first time at once
	for first := true; ; first = false {
		c.trimTokens(ctx)
		c.trimSessions(ctx)
		if now := c.clock.Elapsed(); first || now-trimmed >= trimTasksPause {
			trimmed = now
			c.trimTasks(ctx)
		}
		if !wait(ctx, trimTokensPause, nil) {
			return nil
		}
	}
}

func (c *Control) trimTokens(ctx context.Context) {
	view := c.cluster.State().Read()
	for t := range fsm.JoinTokens.All(view) {
		if c.now(view).Before(t.Expires) {
			continue
		}
		if _, err := c.propose(ctx, fsm.TrimTokens.Entry(fsm.TokensTrim{})); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot prune join tokens", "error", err)
		}
		return
	}
}

func (c *Control) trimSessions(ctx context.Context) {
	view := c.cluster.State().Read()
	for s := range fsm.Sessions.Ordered(view, "expires") {
		if c.now(view).Before(s.Expires) {
			return
		}
		if _, err := c.propose(ctx, fsm.TrimSessions.Entry(fsm.SessionsTrim{})); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot prune sessions", "error", err)
		}
		return
	}
}

// trimTasks deletes the tasks that are past their retention, one entry's worth
// after the other, as long as any go.
func (c *Control) trimTasks(ctx context.Context) {
	for left := math.MaxInt; ctx.Err() == nil; {
		view := c.cluster.State().Read()
		floor, old := c.now(view).Add(-fsm.Settings(view).TaskRetention), 0
		for t := range fsm.Tasks.All(view) {
			if t.Ended() && t.EndedAt.Before(floor) {
				old++
			}
		}
		if old == 0 || old >= left {
			return
		}
		left = old
		if _, err := c.propose(ctx, fsm.TrimTasks.Entry(fsm.TasksTrim{})); err != nil {
			if ctx.Err() == nil {
				c.log.Warn("cannot prune tasks", "error", err)
			}
			return
		}
		if old <= fsm.TasksTrimMax {
			return
		}
	}
}

// now is the time that Apply goes by: it does not lie before the state's.
func (c *Control) now(view *fsm.View) time.Time {
	if now := c.cluster.Time(); now.After(view.Time()) {
		return now
	}
	return view.Time()
}
