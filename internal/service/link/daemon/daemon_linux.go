// Package daemon records the address of its node in the fallback network, and reports the node's links.
package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

const searchInterval = 5 * time.Second

// Daemon is the service on one node.
type Daemon struct {
	node  daemon.Node
	found atomic.Pointer[service.LinkReport] // by the last search, without peers
}

// New returns a Daemon. It starts nothing.
func New(node daemon.Node) *Daemon { return &Daemon{node: node} }

// Service returns the parts that the node runs.
func (d *Daemon) Service() daemon.Service {
	return daemon.Service{
		Loops:          []daemon.Loop{d.run},
		ConfigureAgent: func(c *agent.Config) { c.PrimaryLinkWorks = d.node.Cluster.Links().PrimaryWorks },
	}
}

// Report returns nil without a fallback network.
func (d *Daemon) Report() *service.LinkReport {
	found := d.found.Load()
	if found == nil {
		return nil
	}
	report := *found
	report.Peers = d.node.Cluster.Links().States()
	return &report
}

func (d *Daemon) run(ctx context.Context) error {
	for {
		view := d.node.Cluster.State().Read()
		err := d.record(ctx, view)
		if err != nil && ctx.Err() == nil {
			d.node.Logger.Warn("cannot record the fallback address", "error", err)
		}
		var again <-chan time.Time
		if err != nil || fsm.Settings(view).FallbackNetwork != "" {
			again = time.After(searchInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-fsm.Configs.Watch(view):
		case <-fsm.Nodes.WatchKey(view, d.node.Name):
		}
	}
}

// record brings the node's row up to date.
func (d *Daemon) record(ctx context.Context, view *fsm.View) error {
	row := fsm.Nodes.Get(view, d.node.Name)
	if row == nil {
		return nil
	}
	address, err := d.search(ctx, view, row)
	if err != nil || address == row.FallbackAddress {
		return err
	}
	if err := d.node.CatchUp(ctx); err != nil {
		return err
	}
	if fsm.Settings(d.node.Cluster.State().Read()).Modified != fsm.Settings(view).Modified {
		return nil // the node was replaying its log
	}
	entry := fsm.ReportFallback.Entry(fsm.NodeFallback{Node: row.Name, Address: address})
	entry.By = "node:" + row.Name
	outcome, err := d.node.Cluster.Propose(ctx, entry)
	if outcome.Err != nil {
		return outcome.Err
	}
	return err
}
