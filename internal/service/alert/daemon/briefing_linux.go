package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
)

const (
	briefingRestShare = 3 // the loop rests this many times as long as it works
	briefingIdle      = time.Minute
)

// withBriefings runs the diagnoses for notifications beside the leader's alerting.
func (d *service) withBriefings(s control.Service) control.Service {
	run := s.Run
	s.Run = func(ctx context.Context, l control.Leader) error {
		var loop sync.WaitGroup
		defer loop.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		panics.Go(ctx, &loop, func() { d.prepareBriefings(ctx, l) })
		return run(ctx, l)
	}
	return s
}

func (d *service) prepareBriefings(ctx context.Context, l control.Leader) {
	for running := true; running; {
		view := d.node.Cluster.State().Read()
		if fsm.AlertRoutes.Len(view) == 0 {
			running = l.Wait(ctx, time.Hour, fsm.AlertRoutes.Watch(view))
			continue
		}
		began := time.Now()
		worked := d.briefings.Prepare(d.node.API().Observer(ctx, view), view)
		running = l.Wait(ctx, briefingRestShare*time.Since(began), nil)
		if running && !worked {
			running = l.Wait(ctx, briefingIdle, fsm.Alerts.Watch(view))
		}
	}
}
