// Package daemon updates catalogs and completes upgrades on the leader, and serves the metrics of apps.
package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/app"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

const (
	upgradeCheckEvery = 500 * time.Millisecond
	untilChanged      = time.Duration(-1)
)

// New returns the marketplace.
func New(node daemon.Node) daemon.Service {
	from := downloader{node}
	run := func(ctx context.Context, l control.Leader) error {
		var loops sync.WaitGroup
		defer loops.Wait()
		defer panics.Catch(ctx)
		panics.Go(ctx, &loops, func() { updateCatalogs(ctx, l, from) })
		continueUpgrades(ctx, l, node.API())
		return nil
	}
	collect := func(g daemon.Gauges) { gauges(g, node.Cluster.State().Read()) }
	return daemon.Service{Leader: control.Service{Run: run}, Backend: from, Collectors: []prometheus.Collector{daemon.GaugeFunc(collect)}}
}

func continueUpgrades(ctx context.Context, l control.Leader, delegator service.Delegator) {
	for {
		view := l.State().Read()
		pause := untilChanged
		for installed := range fsm.Apps.All(view) {
			if installed.Upgrade == nil {
				continue
			}
			pause = upgradeCheckEvery
			abort := app.ContinueUpgrade(ctx, delegator, view, installed, l.Now(view))
			if abort == nil {
				continue
			}
			if _, err := l.Propose(ctx, *abort); err != nil && ctx.Err() == nil {
				l.Log().Warn("cannot abort the upgrade of an app", "tenant", installed.Tenant, "app", installed.Name, "error", err)
			}
		}
		if !l.Wait(ctx, pause, fsm.Apps.Watch(view)) {
			return
		}
	}
}

func gauges(g daemon.Gauges, view *fsm.View) {
	states := map[string]int{"running": 0, "degraded": 0}
	withdrawn := 0
	for installed := range fsm.Apps.All(view) {
		states[app.StateOf(view, installed)]++
		if app.WithdrawalOf(view, installed) != "" {
			withdrawn++
		}
	}
	g.Each("apps", "Installed apps by state.", "state", states)
	g.Set("apps_withdrawn", "Installed apps whose version was withdrawn.", float64(withdrawn))
	g.Set("catalogs_failing", "Catalogs whose last update failed.", float64(fsm.CatalogFailures.Len(view)))
}
