package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Unready lists why this node should get no requests now; empty: it may.
func (s *Server) Unready() []string {
	var why []string
	if s.draining.Load() {
		why = append(why, "the node is stopping")
	}
	if _, ok := s.Leader(); !ok {
		why = append(why, "no leader is known")
	}
	if s.state.Index() == 0 {
		why = append(why, "the cluster state has not been received yet")
	}
	if p, writes := s.stores.guard.p99(); p > FsyncReadyMax && writes >= FsyncReadyMin {
		why = append(why, fmt.Sprintf("the disk is slow: p99 write latency is %v, the limit is %v", p.Round(time.Millisecond), FsyncReadyMax))
	}
	if err := s.WriteProblem(); err != nil {
		why = append(why, err.Error())
	}
	if text := s.wrongClock("the clock of this node", time.Now()); text != "" {
		why = append(why, text)
	}
	if text, doubtful := s.health.divergence(); doubtful {
		why = append(why, text)
	}
	return why
}

// WaitReady blocks until this node knows a leader and has the cluster's first
// entry, that of a restore included, or ctx ends.
func (s *Server) WaitReady(ctx context.Context) error {
	for {
		advanced := s.state.Advanced()
		if _, ok := s.Leader(); ok && !s.founding.Load() && fsm.Configs.Get(s.state.Read(), api.ConfigName) != nil {
			return nil
		}
		select {
		case <-advanced:
		case <-time.After(readyPoll): // a leader may appear without an entry
		case <-s.stopped:
			return errStopping()
		case <-ctx.Done():
			return fmt.Errorf("wait for a leader: %w", ctx.Err())
		}
	}
}

const readyPoll = 20 * time.Millisecond
