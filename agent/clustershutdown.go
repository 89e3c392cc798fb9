package agent

import (
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// clusterShutdownOf is the shutdown that keeps a VM from running; nil: there is none. A replica that may be outdated stops no
// guest, and a local start overrides it.
func clusterShutdownOf(a *Agent, s *sight) *api.ClusterShutdown {
	if s.ask != nil || s.executing() && !a.isSynced() {
		return nil
	}
	return fsm.ActiveClusterShutdown(a.view())
}

// followClusterShutdown stops a guest when its turn has come, and keeps it off.
func followClusterShutdown(ctx context.Context, a *Agent, j job, s *sight, shutdown *api.ClusterShutdown) verdict {
	if !s.executing() {
		return verdict{err: reportClusterShutdown(ctx, a, s)}
	}
	if a.config.ClusterTime().Before(shutdown.LatestStop(s.vm.Priority)) && a.stopOrder.lowest(s.view) < s.vm.Priority {
		return verdict{after: orderAgain}
	}
	// This comes first, because the guest may finish its shutdown after the cluster has resumed.
	if err := a.noteRequestedEnd(s.id); err != nil {
		a.log.Warn("cannot record the shutdown, so the VM may need a manual start", "vm", s.row.VM, "error", err)
	}
	request := a.newStopRequest(s, shutdown.BeganAt.String(), api.ShutdownOptions{}.Forcing())
	if err := a.askToStop(ctx, j, s, request); err != nil {
		return verdict{err: err}
	}
	return verdict{err: a.settle(ctx, s.id)}
}

func reportClusterShutdown(ctx context.Context, a *Agent, s *sight) error {
	*s.guest = guest{ending: s.guest.ending}
	r := reportOf(s.row, api.InstanceStopped, api.ReasonClusterShutdown)
	switch {
	case s.row.GivenUp.On(s.vm, a.config.Name), strings.HasSuffix(s.row.Reason, api.ReasonClusterShutdown) && s.row.State == r.State:
		return nil
	case s.guest.ending != "":
		r.Reason = s.guest.ending + "; " + r.Reason
	}
	return a.report(ctx, s.row, r)
}

// limitedByClusterShutdown ends a grace period, of which some time has passed, before the hosts lose their power.
func limitedByClusterShutdown(a *Agent, s *sight, r stopRequest, passed time.Duration) stopRequest {
	shutdown := clusterShutdownOf(a, s)
	if shutdown == nil {
		return r
	}
	left := max(0, shutdown.ForceAt.Sub(a.config.ClusterTime()))
	r.noForce = false
	r.grace = min(r.grace, (passed + left).Round(time.Second))
	return r
}

// stopOrder spares each waiting guest its own pass over all VMs.
type stopOrder struct {
	mu       sync.Mutex // guards below
	index    uint64
	priority int
}

// lowest is the lowest priority of the guests that have yet to stop.
func (o *stopOrder) lowest(view *fsm.View) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if view.Index() <= o.index {
		return o.priority
	}
	o.index = view.Index()
	o.priority = math.MaxInt
	for _, vm := range fsm.GuestsToStop(view) {
		o.priority = min(o.priority, vm.Priority)
	}
	return o.priority
}
