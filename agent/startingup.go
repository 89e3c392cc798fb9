package agent

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	reasonStartingUp = "starting up"   // libvirt lists a domain as paused until its start is complete
	startingUpAgain  = 2 * time.Second // between looks at such a domain
)

// startingUp reports whether the guest has not run yet. If its QEMU exits now, that is a failed start, not a crash.
func (s *sight) startingUp() bool {
	return s.domain.State == api.InstancePaused && s.domain.Reason == reasonStartingUp // foreign text: libvirt
}

// awaitStartUp follows a start that has outlasted its call, or the agent that made it.
func awaitStartUp(ctx context.Context, a *Agent, s *sight) verdict {
	a.domains.want(s.id) // libvirt sends no event if the start fails
	r := reportOf(s.row, api.InstanceStarting, reasonStartingUp)
	return verdict{err: a.report(ctx, s.row, r), after: startingUpAgain}
}

// relistAfterStart replaces a listing that may be older than the end of a failed start, and looks again.
func relistAfterStart(ctx context.Context, a *Agent, s *sight) error {
	if err := a.fresh(ctx, s.id); err != nil {
		return err
	}
	s.guest.unstarted = false
	return errAgain
}
