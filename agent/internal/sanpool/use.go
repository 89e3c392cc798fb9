package sanpool

import (
	"context"
	"sync"
)

// Use is the volumes that one piece of work has attached. A nil Use has none.
type Use struct {
	storage *Storage

	mu    sync.Mutex // guards unpin
	unpin map[volume]func()
}

type useKey struct{}

// NewUse begins a piece of work. It returns nil for a nil Storage.
func (s *Storage) NewUse() *Use {
	if s == nil {
		return nil
	}
	return &Use{storage: s, unpin: map[volume]func(){}}
}

// In returns the context for that work.
func (u *Use) In(ctx context.Context) context.Context { return context.WithValue(ctx, useKey{}, u) }

func useOf(ctx context.Context) *Use {
	u, _ := ctx.Value(useKey{}).(*Use)
	return u
}

// End lets the volumes be released.
func (u *Use) End() {
	for _, v := range u.volumes() {
		u.drop(v)
	}
}

// Prolong returns another Use of the volumes that the work of ctx has attached; nil: it has none.
func Prolong(ctx context.Context) *Use {
	u := useOf(ctx)
	volumes := u.volumes()
	if len(volumes) == 0 {
		return nil
	}
	longer := u.storage.NewUse()
	for _, v := range volumes {
		longer.add(v)
	}
	return longer
}

// Verify fails if a failover or a migration has taken a volume from the work of ctx. For the disks of a VM with HA, the answer
// stays true only as long as the lease under which it was given.
func Verify(ctx context.Context) error {
	u := useOf(ctx)
	for _, v := range u.volumes() {
		if !u.storage.writable(v) {
			return lostHold(v)
		}
	}
	return nil
}

func (u *Use) volumes() (all []volume) {
	if u == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for v := range u.unpin {
		all = append(all, v)
	}
	return all
}

func (u *Use) add(v volume) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.unpin[v] == nil {
		u.unpin[v] = u.storage.pin(v)
	}
}

func (u *Use) drop(v volume) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if unpin := u.unpin[v]; unpin != nil {
		unpin()
		delete(u.unpin, v)
	}
}
