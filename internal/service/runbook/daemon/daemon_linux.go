// Package daemon runs the engine of runbooks on the leader, and serves the metrics of proposals.
package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/runbook"
)

const (
	answerEvery  = 2 * time.Second
	advanceEvery = 500 * time.Millisecond
)

// New returns the runbook service.
func New(node daemon.Node, metrics series.Querier) daemon.Service {
	run := func(ctx context.Context, l control.Leader) error {
		engine := runbook.NewEngine(runbook.Config{State: l.State(), API: node.API(), Metrics: metrics, Propose: l.Propose,
			Now: func() time.Time { return l.Now(l.State().Read()) }})
		var loops sync.WaitGroup
		defer loops.Wait()
		defer panics.Catch(ctx)
		panics.Go(ctx, &loops, func() { repeat(ctx, l, fsm.Alerts, answerEvery, engine.Answer) })
		panics.Go(ctx, &loops, func() { repeat(ctx, l, fsm.Proposals, advanceEvery, engine.Verify) })
		repeat(ctx, l, fsm.Proposals, advanceEvery, engine.Advance)
		return nil
	}
	collect := func(g daemon.Gauges) { gauges(g, node.Cluster.State().Read()) }
	return daemon.Service{Leader: control.Service{Run: run}, Collectors: []prometheus.Collector{daemon.GaugeFunc(collect)}}
}

// repeat makes a pass whenever the table changes, and regularly while the pass asks for it.
func repeat(ctx context.Context, l control.Leader, table fsm.AnyTable, every time.Duration, pass func(context.Context) (bool, error)) {
	for {
		changed := table.Watch(l.State().Read())
		began := time.Now()
		again, err := pass(ctx)
		if err != nil && ctx.Err() == nil {
			l.Log().Warn("cannot update proposals", "error", err)
		}
		pause := time.Duration(-1)
		if again {
			pause = every
		}
		rest := min(time.Since(began), answerEvery) // in a storm of alerts, the table changes all the time
		if !l.Wait(ctx, rest, nil) || !l.Wait(ctx, pause, changed) {
			return
		}
	}
}

func gauges(g daemon.Gauges, view *fsm.View) {
	states := map[string]int{api.ProposalPending: 0, api.ProposalRunning: 0, api.ProposalVerified: 0, api.ProposalFailed: 0}
	for p := range fsm.Proposals.All(view) {
		states[p.State]++
	}
	g.Each("proposals", "Stored proposals by state.", "state", states)
	suspended := 0
	for book := range fsm.Runbooks.All(view) {
		if fsm.RunbookSuspension(view, book) != "" {
			suspended++
		}
	}
	g.Set("runbooks_suspended", "Automatic runbooks that need approval after failed runs.", float64(suspended))
}
