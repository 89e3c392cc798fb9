package daemon

import (
	"fmt"
	"sync"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

// The time for which scrapes share a result grows with its cost.
const (
	recentVMsMin   = 100 // a smaller cluster shares nothing
	recentAgePerVM = 30 * time.Millisecond
	recentAgeMax   = time.Minute
)

// Moment is what decides whether a result is still recent.
type Moment struct {
	At     time.Time // of the cluster
	ageMax time.Duration
	nodes  string // the leader and the lease of each node
}

// NewMoment describes a state at a time.
func NewMoment(view *fsm.View, leader string, now time.Time) Moment {
	m := Moment{At: now}
	if vms := fsm.VMs.Len(view); vms >= recentVMsMin {
		m.ageMax = min(recentAgeMax, time.Duration(vms)*recentAgePerVM)
	}
	nodes := []byte(leader)
	for n := range fsm.Nodes.All(view) {
		nodes = fmt.Append(nodes, " ", n.Name, " ", n.Lease, n.Epoch)
	}
	m.nodes = string(nodes)
	return m
}

// Moment describes a state of this node now.
func (n Node) Moment(view *fsm.View) Moment {
	leader, _ := n.Cluster.Leader()
	return NewMoment(view, leader.Name, n.Cluster.Time())
}

// Recent lets scrapes share a result about the whole cluster, until it is too old or a node or the leader comes or goes. Nothing that
// acts, and no answer to a user, may use it. Its zero value is ready.
type Recent[T any] struct {
	mu     sync.Mutex // guards below, and is held during a computation
	moment Moment
	value  T
}

// Get returns the shared result, which must not be changed, and the time of its evidence.
func (r *Recent[T]) Get(now Moment, compute func() T) (T, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.nodes != r.moment.nodes || now.At.Sub(r.moment.At).Abs() >= now.ageMax {
		r.value = compute()
		r.moment = now
	}
	return r.value, r.moment.At
}

// Offer shares a result that was computed for another purpose. It never waits for a scrape.
func (r *Recent[T]) Offer(at Moment, value T) {
	if !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	if at.At.After(r.moment.At) {
		r.value = value
		r.moment = at
	}
}

// Computed reports the time of the evidence behind a shared result.
func (g Gauges) Computed(result string, at time.Time) {
	g.Set("metrics_computed_timestamp_seconds", "Time at which a result that scrapes share was computed.", float64(at.Unix()),
		"result", result)
}
