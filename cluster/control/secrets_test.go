package control_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

// secrets count what is done to them.
type secrets struct {
	mu         sync.Mutex // guards what follows
	due        bool
	fails      int // rotations that fail
	rotations  int
	revision   uint64
	promotions int
}

func (s *secrets) RotationDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.due
}

func (s *secrets) RotateSecrets(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotations++
	if s.rotations <= s.fails {
		return errors.New("no majority")
	}
	s.due, s.revision = false, s.revision+1
	return nil
}

func (s *secrets) Unpromoted() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.revision
}

func (s *secrets) PromoteGossipKey(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.promotions++
	s.revision = 0
	return nil
}

func (s *secrets) ResealSecrets(context.Context) (int, error) { return 0, nil }

func (s *secrets) counts() (rotations, promotions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rotations, s.promotions
}

func TestSecretsChangeOnceSomebodyLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t), &secrets{fails: 2}
		l := lead(t, c, newControl(t, c, func(conf *control.Config) { conf.Secrets = s }), 2)
		defer l.stop()
		pass(10 * time.Minute)
		if r, p := s.counts(); r != 0 || p != 0 {
			t.Fatalf("%d rotations and %d promotions although nobody left", r, p)
		}
		s.mu.Lock()
		s.due = true
		s.mu.Unlock()
		pass(30 * time.Second)
		if r, p := s.counts(); r != 3 || p != 0 {
			t.Fatalf("%d rotations and %d promotions, want 3 (two fail) and none yet", r, p)
		}
		pass(2 * time.Minute)
		if r, p := s.counts(); r != 3 || p != 1 {
			t.Fatalf("%d rotations and %d promotions, want 3 and 1", r, p)
		}
	})
}

func TestTheFormerKeyStaysWhileASupervisorCannotLearnTheNewOne(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*cluster){
		"its agent is back": func(c *cluster) { c.register(3, 8) },
		"confirmed off":     func(c *cluster) { c.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: 2})) },
		"removed": func(c *cluster) {
			c.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node3", Reason: "lost", Force: true}))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, s := threeNodesAt(t, fsm.Version6), &secrets{due: true}
			c.do(fsm.ReportPeerLease.Entry(fsm.PeerLeaseReport{Node: "node3", Epoch: 2, PeerLease: api.PeerLease{Port: 7444}}))
			l := lead(t, c, newControl(t, c, func(conf *control.Config) { conf.Secrets = s }), 2)
			defer l.stop()
			l.pass(10*time.Minute, 3)
			if r, p := s.counts(); r != 1 || p != 0 {
				t.Fatalf("%d rotations and %d promotions while an agent is away, want 1 and 0", r, p)
			}
			end(c)
			l.pass(2 * time.Minute)
			if _, p := s.counts(); p != 1 {
				t.Errorf("%s: %d promotions, want 1", name, p)
			}
		})
	}
}
