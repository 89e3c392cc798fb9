// Package daemon runs automatic balancing on the leader.
package daemon

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/balance/planner"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

const askParallel = 32

// Daemon is the service on one node.
type Daemon struct {
	stats   httpd.Stats
	picture func(*fsm.View) place.Input
	last    atomic.Pointer[service.BalanceReport]
}

// New returns a Daemon. stats must refuse metrics that are not recent.
func New(stats httpd.Stats, picture func(*fsm.View) place.Input) *Daemon {
	return &Daemon{stats: stats, picture: picture}
}

// Service returns the parts that the node runs.
func (d *Daemon) Service() daemon.Service { return daemon.Service{Leader: control.Service{Run: d.run}} }

// Report returns nil unless this node is balancing the cluster.
func (d *Daemon) Report() *service.BalanceReport { return d.last.Load() }

func (d *Daemon) run(ctx context.Context, l control.Leader) error {
	for ctx.Err() == nil {
		view := l.State().Read()
		if fsm.Settings(view).Balance == api.BalanceAuto {
			d.balance(ctx, l, planner.Interval(fsm.Settings(view)))
		} else {
			l.Wait(ctx, -1, fsm.Configs.Watch(view))
		}
	}
	return nil
}

// balance returns when it is turned off, or the interval changes.
func (d *Daemon) balance(ctx context.Context, l control.Leader, interval time.Duration) {
	defer d.last.Store(nil)
	p := planner.New(func(view *fsm.View) planner.Placement { return place.New(d.picture(view)) })
	due := time.After(0)
	for {
		view := l.State().Read()
		settings := fsm.Settings(view)
		if settings.Balance != api.BalanceAuto || planner.Interval(settings) != interval {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-fsm.Configs.Watch(view):
		case <-due:
			d.step(ctx, l, p)
			due = time.After(interval)
		}
	}
}

func (d *Daemon) step(ctx context.Context, l control.Leader, p *planner.Planner) {
	readings := d.measure(ctx, planner.Nodes(l.State().Read()))
	view := l.State().Read()
	move, report := p.Step(view, l.Now(view), readings)
	d.last.Store(&report)
	if move == nil || planner.Disruption(l.State().Read()) != "" { // one may have begun during the search
		return
	}
	_, err := l.Propose(ctx, fsm.BalanceInstance.Entry(*move))
	if err != nil && ctx.Err() == nil {
		l.Log().Warn("cannot start a migration for automatic balancing", "vm", move.VM, "error", err)
	}
}

// measure omits the nodes that send no metrics.
func (d *Daemon) measure(ctx context.Context, nodes []string) map[string]planner.Reading {
	readings := map[string]planner.Reading{}
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(askParallel)
	for _, name := range nodes {
		calls.Go(func() error {
			defer panics.Catch(ctx)
			node, err := d.stats.Node(ctx, name, api.StatsQuery{})
			if err != nil {
				return err
			}
			vms, err := d.stats.VMs(ctx, name)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			readings[name] = planner.Reading{Node: node, VMs: vms}
			return nil
		})
	}
	_ = calls.Wait() // the planner reports the missing nodes
	return readings
}
