package sanpool

import (
	"context"
	"errors"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// unlessBusy runs work if the lock is free.
func unlessBusy(ctx context.Context, locks *plugins.Locks, v volume, work func() error) error {
	now, cancel := context.WithCancel(ctx)
	cancel()
	if leave, busy := locks.Take(now, v.pool.name, v.id); busy == nil {
		defer leave()
		return work()
	}
	return nil
}

// Sweep releases this node's holds and its lock, unless something still needs them. That includes those from before a restart
// or a reboot. After a restore of the cluster, it reports the holds that remain.
func (s *Storage) Sweep(ctx context.Context, spec plugins.PoolSpec) error {
	p, err := poolOf(spec)
	if err != nil {
		return err
	}
	if err := s.host.Settled(); err != nil {
		return err
	}
	ids, err := s.touched(p)
	for _, id := range ids {
		v := volume{pool: p, id: id}
		err = errors.Join(err, unlessBusy(ctx, &s.mapping, v, func() error { return s.sweepVolume(ctx, v) }))
	}
	return errors.Join(err, unlessBusy(ctx, &s.metadata, volume{pool: p}, func() error {
		return errors.Join(s.unlock(ctx, p), s.report(ctx, p))
	}))
}

// touched lists the volumes that this node holds, has mapped, or may be about to map.
func (s *Storage) touched(p pool) (ids []string, _ error) {
	s.mu.Lock()
	for v := range s.pins {
		if v.pool == p {
			ids = append(ids, v.id)
		}
	}
	s.mu.Unlock()
	mapped, err := s.host.Mapped(p.group)
	if err != nil {
		return nil, err
	}
	for name := range mapped {
		ids = append(ids, name.ID)
	}
	for hold := range fsm.SANHolds.By(s.view(), "node", s.node.Name()) {
		if hold.Pool == p.name {
			ids = append(ids, hold.Volume)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

func (s *Storage) sweepVolume(ctx context.Context, v volume) error {
	s.mu.Lock()
	pinned := s.pins[v] > 0
	s.mu.Unlock()
	switch hold := s.holdOn(v); {
	case pinned:
		return nil
	case !s.node.GuestUses(v.id):
		return s.release(ctx, v)
	case hold != nil && hold.Passive || s.writable(v):
		return nil
	}
	err := s.holdAndMap(ctx, v, false)       // the guest is older than this process
	if api.CodeOf(err) == api.CodeNotFound { // it uses the volume in another pool
		return s.release(ctx, v)
	}
	return err
}

// release needs s.mapping.
func (s *Storage) release(ctx context.Context, v volume) error {
	if err := s.host.Settled(); err != nil {
		return err
	}
	if err := s.unmap(ctx, v); err != nil {
		return err
	}
	hold := s.holdOn(v)
	if hold == nil {
		return nil
	}
	return s.propose(ctx, fsm.ReleaseSAN.Entry(fsm.SANRelease{SANCaller: s.caller(v.pool), Volume: v.id, Grant: hold.Grant}))
}

// report needs s.metadata.
func (s *Storage) report(ctx context.Context, p pool) error {
	row := fsm.SANGroups.Get(s.view(), p.name)
	if row == nil || row.Rewound == 0 || slices.Contains(row.Reported, s.node.Name()) {
		return nil
	}
	ids, err := s.touched(p)
	if err != nil {
		return err
	}
	s.mu.Lock()
	for _, id := range ids {
		delete(s.grants, volume{pool: p, id: id}) // the restored log uses their indexes again
	}
	s.mu.Unlock()
	return s.propose(ctx, fsm.ReportSAN.Entry(fsm.SANReport{SANCaller: s.caller(p), Rewound: row.Rewound, Volumes: ids}))
}
