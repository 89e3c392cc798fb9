package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/fsm"
)

const (
	backlogTarget = 500 * time.Millisecond // for the entries ahead of a lease renewal
	backlogMin    = 8                      // entries
	backlogStart  = 32
	backlogMax    = 4096
)

// backlog limits the entries that the leader has appended and not yet applied, because a lease renewal waits behind all of them.
// The limit follows the speed of the log. Other proposals wait in order, which also slows down the loops that make them.
type backlog struct {
	turn    chan struct{} // held by the first proposal that waits
	freed   chan struct{}
	stopped <-chan struct{}

	mu      sync.Mutex // guards what follows
	entries int
	limit   int
}

func newBacklog(stopped <-chan struct{}) *backlog {
	return &backlog{turn: make(chan struct{}, 1), freed: make(chan struct{}, 1), stopped: stopped, limit: backlogStart}
}

// skipsBacklog reports whether an operation begins, extends or ends leases.
func skipsBacklog(op string) bool {
	return op == fsm.RenewNodes.Op() || op == fsm.RegisterNode.Op() || op == fsm.ExpireNode.Op()
}

// enter waits for room. The caller must call leave when the entry is applied or has failed, even if nobody waits for it any more.
func (b *backlog) enter(ctx context.Context) (leave func(applied bool), _ error) {
	select {
	case b.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-b.stopped:
		return nil, raft.ErrRaftShutdown
	}
	defer func() { <-b.turn }()
	for ctx.Err() == nil {
		if position, ok := b.add(); ok {
			began := time.Now()
			return func(applied bool) { b.remove(applied, position, time.Since(began)) }, nil
		}
		select {
		case <-b.freed:
		case <-ctx.Done():
		case <-b.stopped:
			return nil, raft.ErrRaftShutdown
		}
	}
	return nil, ctx.Err()
}

func (b *backlog) add() (position int, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.entries >= b.limit {
		return 0, false
	}
	b.entries++
	return b.entries, true
}

// remove adjusts the limit to the time that an entry at that position took. It grows only while it is in use.
func (b *backlog) remove(applied bool, position int, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.entries--
	switch {
	case !applied:
	case took > backlogTarget:
		fitting := int(time.Duration(position) * backlogTarget / took)
		b.limit = max(min(b.limit, fitting), backlogMin)
	case took < backlogTarget/2 && position > b.limit/2:
		b.limit = min(b.limit+1, backlogMax)
	}
	select {
	case b.freed <- struct{}{}:
	default:
	}
}
