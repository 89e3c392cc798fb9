package agent

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	clockAttemptsMax = 3 // a guest agent may need a moment after its memory was restored
	clockRetryAfter  = 2 * time.Second
)

// noteStoppedClock remembers that a guest is paused, for any reason, or was when an earlier agent last saw it. A guest that starts
// paused has lost no time.
func (s *sight) noteStoppedClock() {
	paused := s.domain.State == api.InstancePaused || s.row.State == api.InstancePaused
	if paused && s.row.StartedAt.Equal(s.domain.StartedAt) {
		s.guest.clockAttempts = clockAttemptsMax
	}
}

// syncClock sets the clock of a guest that runs again after a pause or a rollback. It returns when to retry; 0: there is no need.
func (a *Agent) syncClock(ctx context.Context, s *sight) time.Duration {
	if s.guest.clockAttempts == 0 || s.domain.State != api.InstanceRunning || a.config.Guests == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	var err error
	a.apart(func() { err = a.config.Guests.SetGuestTime(ctx, s.id) })
	if err == nil {
		s.guest.clockAttempts = 0
		return 0
	}
	a.log.Debug("cannot set the guest's clock", "vm", s.row.VM, "error", err) // many guests have no agent
	s.guest.clockAttempts--
	return clockRetryAfter
}
