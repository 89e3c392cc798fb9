package sanpool

import (
	"context"
	"errors"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// Attach lets this node open a volume and write to it, until the Use in ctx ends and no guest has it.
func (s *Storage) Attach(ctx context.Context, spec plugins.PoolSpec, id string) error {
	return s.attachFor(ctx, spec, id, false)
}

// AttachIncoming is Attach for a guest that migrates to this node. The handover makes the volume writable.
func (s *Storage) AttachIncoming(ctx context.Context, spec plugins.PoolSpec, id string) error {
	return s.attachFor(ctx, spec, id, true)
}

func (s *Storage) attachFor(ctx context.Context, spec plugins.PoolSpec, id string, incoming bool) error {
	v, err := volumeOf(spec, id)
	if err != nil {
		return err
	}
	use := useOf(ctx)
	if use == nil {
		return errors.New("a SAN volume was attached outside any use")
	}
	defer s.pin(v)()
	if err := s.attach(ctx, v, incoming); err != nil {
		return err
	}
	use.add(v)
	return nil
}

// pin keeps Sweep from releasing the volume.
func (s *Storage) pin(v volume) (unpin func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[v]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pins[v]--
		if s.pins[v] > 0 {
			return
		}
		delete(s.pins, v)
		select {
		case s.unpinned <- struct{}{}:
		default:
		}
	}
}

func (s *Storage) holdOn(v volume) *api.SANHold {
	return fsm.SANHoldOf(s.view(), v.pool.name, v.id, s.node.Name())
}

// writable reports whether this node has held the volume without a gap since it refreshed the mapping.
func (s *Storage) writable(v volume) bool {
	hold := s.holdOn(v)
	s.mu.Lock()
	defer s.mu.Unlock()
	return hold != nil && !hold.Passive && hold.Grant == s.grants[v]
}

// attach maps a volume that the caller has pinned.
func (s *Storage) attach(ctx context.Context, v volume, incoming bool) error {
	return s.onMapping(ctx, v, func() error {
		if !incoming && s.writable(v) {
			return nil
		}
		return s.holdAndMap(ctx, v, incoming)
	})
}

// holdAndMap needs s.mapping. A mapping that is too short would read as zeros, so even an existing one is refreshed.
func (s *Storage) holdAndMap(ctx context.Context, v volume, incoming bool) error {
	grant, err := s.hold(ctx, v, incoming)
	if err != nil {
		return err
	}
	if _, err := s.find(ctx, v); err != nil {
		return err
	}
	if err := s.host.Map(ctx, v.final()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grants[v] = grant
	return nil
}

// hold needs s.mapping.
func (s *Storage) hold(ctx context.Context, v volume, incoming bool) (grant uint64, _ error) {
	if err := s.host.Settled(); err != nil {
		return 0, err
	}
	err := s.await(ctx, v, holdWait, func() error {
		request := fsm.SANHoldRequest{SANCaller: s.caller(v.pool), Volume: v.id, Incoming: incoming}
		if err := fsm.SANHoldObstacle(s.view(), request); err != nil {
			return err
		}
		return s.propose(ctx, fsm.HoldSAN.Entry(request))
	})
	if err != nil {
		return 0, err
	}
	hold := s.holdOn(v)
	if hold == nil || hold.Passive != incoming {
		return 0, lostHold(v)
	}
	return hold.Grant, nil
}

func lostHold(v volume) error {
	return api.Errorf(api.CodeUnavailable, "this node no longer holds volume %s", v.id).On(api.KindPool, v.pool.name)
}

// unmap needs s.mapping. It fails while anything on this host has the volume open.
func (s *Storage) unmap(ctx context.Context, v volume) error {
	s.mu.Lock()
	delete(s.grants, v)
	delete(s.written, v)
	s.mu.Unlock()
	if err := s.host.Unmap(ctx, v.partial()); err != nil {
		return err
	}
	return s.host.Unmap(ctx, v.final())
}

// onMapping runs work while nothing else on this node changes the volume's hold or device.
func (s *Storage) onMapping(ctx context.Context, v volume, work func() error) error {
	leave, err := s.mapping.Take(ctx, v.pool.name, v.id)
	if err != nil {
		return err
	}
	defer leave()
	return work()
}
