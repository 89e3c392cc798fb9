package cli

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// lastKnownState is the time of the state that a node without a leader has answered from.
type lastKnownState struct{ at atomic.Pointer[time.Time] }

// allow is for commands that only show objects. A change must never be based on such a state.
func (s *lastKnownState) allow(c *client.Client) *client.Client {
	return c.WithLastKnown(func(at time.Time) { s.at.Store(&at) })
}

func (s *lastKnownState) used() bool { return s.at.Load() != nil }

// markLastKnown fails a command that has read the last known state, so that no script takes its output, or an object that is
// missing there, for current.
func (a *app) markLastKnown(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	stale := fmt.Errorf("the cluster has no leader, so this is the last known state, which is %s old; see: %s",
		age(a.now(), *a.lastKnown.at.Load()), cmdline.New("cluster status"))
	return &exitError{status: statusUnavailable, err: errors.Join(err, stale)}
}
