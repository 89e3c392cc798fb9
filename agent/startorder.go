package agent

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/power/lib/startorder"
)

const (
	orderAgain   = 500 * time.Millisecond // between two looks at the VMs that go first
	storageAgain = 3 * time.Second        // between two looks at storage that is late
)

// polledError is a waitingError whose end brings no new look.
type polledError struct {
	waitingError
	again time.Duration
}

// Unwrap makes it one of those that wait.
func (p *polledError) Unwrap() error { return &p.waitingError }

// coldStart is the last boot of this host or the last end of a cluster shutdown, whichever is later; zero: there was neither.
type coldStart struct {
	index uint64
	at    time.Time
}

func lastColdStart(a *Agent, view *fsm.View) (last coldStart) {
	switch boot := fsm.NodeBoots.Get(view, a.config.Name); {
	case boot == nil:
	case boot.BootID != a.config.BootID: // this boot is not registered yet
		return coldStart{math.MaxUint64, a.config.ClusterTime()}
	case !boot.At.IsZero():
		last = coldStart{boot.Modified, boot.At}
	}
	if s := fsm.LastClusterShutdown(view); s != nil && s.Modified > last.index {
		last = coldStart{s.Modified, s.ModifiedAt}
	}
	return last
}

// covers reports whether a VM has been down since the cold start. A user's start and a later failover do not wait.
func (c coldStart) covers(s *sight) bool {
	if s.ask != nil || s.loads != "" || !s.guest.seenAt.IsZero() || s.vm.Modified > c.index {
		return false
	}
	if !s.row.AssignedAt.After(c.at) {
		return true
	}
	lost := s.row.Recovered
	if lost == nil {
		return false
	}
	boot := fsm.NodeBoots.Get(s.view, lost.From)
	return lost.Since.Sub(c.at) < fsm.RegisterWait || boot != nil && !boot.At.Before(lost.Since)
}

// awaitTurn holds a VM back during a cluster shutdown and while its disks are locked, and after a cold start until its storage and
// more important VMs are up.
func awaitTurn(ctx context.Context, a *Agent, s *sight) error {
	if clusterShutdownOf(a, s) != nil {
		return &waitingError{api.ReasonClusterShutdown}
	}
	if err := awaitLocks(ctx, a, s); err != nil {
		return err
	}
	cold := lastColdStart(a, s.view)
	if !cold.covers(s) {
		return nil
	}
	if err := awaitStorage(ctx, a, s, cold); err != nil {
		return err
	}
	now := a.config.Clock()
	if s.guest.readyAt.IsZero() {
		s.guest.readyAt = now
	}
	if reason := startorder.Wait(s.vm, now.Sub(s.guest.readyAt), a.startOrder.pending(a, cold)); reason != "" {
		return &polledError{waitingError{reason}, orderAgain}
	}
	return nil
}

// awaitStorage keeps late storage from using up the attempts of a restart policy.
func awaitStorage(ctx context.Context, a *Agent, s *sight, cold coldStart) error {
	for _, d := range s.vm.Disks {
		_, _, err := a.diskSource(ctx, s, d)
		if err == nil {
			continue
		}
		if isWaiting(err) || a.config.ClusterTime().Sub(cold.at) > fsm.BootWait && !lacksPool(s.view, a.config.Name, s.vm) {
			return err
		}
		return &polledError{waitingError{startorder.ForStorage + err.Error()}, storageAgain}
	}
	return nil
}

// lacksPool reports whether a node cannot use a pool of a VM.
func lacksPool(view *fsm.View, node string, vm *api.VM) bool {
	n := fsm.Nodes.Get(view, node)
	return n != nil && slices.ContainsFunc(vm.Disks, func(d api.Disk) bool {
		v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
		return v != nil && slices.ContainsFunc(n.Pools, func(p api.PoolStatus) bool { return p.Pool == v.Pool && p.Reason != "" })
	})
}

// startOrder spares each waiting VM its own pass over all VMs.
type startOrder struct {
	mu       sync.Mutex // guards below
	cold     uint64
	listedAt time.Time
	list     []startorder.Pending
}

func (o *startOrder) pending(a *Agent, cold coldStart) []startorder.Pending {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := a.config.Clock()
	if o.cold == cold.index && now.Sub(o.listedAt) < orderAgain/2 {
		return o.list
	}
	o.cold = cold.index
	o.listedAt = now
	o.list = nil
	view := a.view()
	for vm := range fsm.VMs.All(view) {
		if reason, pending := pendingStart(a, view, vm, cold); pending {
			o.list = append(o.list, startorder.Pending{VM: vm, Reason: reason})
		}
	}
	return o.list
}

// pendingStart reports whether a VM has yet to start. It distrusts what a node has reported before the power was cut.
func pendingStart(a *Agent, view *fsm.View, vm *api.VM, cold coldStart) (reason string, pending bool) {
	i := fsm.Instances.Get(view, vm.ID)
	switch {
	case !vm.On() || i == nil || i.Gen == 0 || i.GivenUp.On(vm, i.Owner) || slices.Contains(i.Drift, driftSelfOff):
		return "", false
	case i.Owner == a.config.Name:
		d, here, _ := a.domains.find(vm.ID) // without a hypervisor nothing starts anyway
		return a.guests.startObstacle(vm.ID), !here || !executing(d)
	case i.Owner == "" && lacksPool(view, a.config.Name, vm):
		return startorder.ForStorage, true
	}
	lease := fsm.Leases.Get(view, i.Owner)
	boot := fsm.NodeBoots.Get(view, i.Owner)
	node := fsm.Nodes.Get(view, i.Owner)
	if lease == nil || lease.Modified < cold.index || node.Lease != api.NodeLive || boot != nil && boot.Modified > i.Modified {
		return "", true
	}
	return i.Reason, !i.Executing()
}

// startObstacle is why the last attempt to start a guest has not started it. Without a quorum, no row says that.
func (g *guests) startObstacle(id string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.obstacles[id]
}

func (g *guests) noteStartObstacle(id string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.obstacles == nil {
		g.obstacles = map[string]string{}
	}
	g.obstacles[id] = err.Error()
}
