package libvirt

import (
	"context"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

const (
	statsEvery = time.Second
	abortWait  = 20 * time.Second // for a migration to end after it was asked to

	// silenceMax is how much longer than the downtime limit QEMU may leave its monitor unanswered, or send nothing.
	silenceMax = 30 * time.Second
)

// perform blocks while the guest is copied.
func (s *departure) perform(ctx context.Context, cookie []byte) (out []byte, err error) {
	done := make(chan error, 1)
	go func() {
		raw, err := s.own.api.DomainMigratePerform3Params(s.domain, nil, s.params, cookie, s.flags)
		out = raw
		done <- err
	}()
	readings, stop := s.watchStats(ctx)
	defer stop()
	silence := time.NewTimer(s.silenceLimit())
	defer silence.Stop()
	ended := ctx.Done()
	var give <-chan time.Time
	for {
		select {
		case err := <-done:
			s.began = time.Now()
			if ctx.Err() != nil {
				err = ctx.Err()
			}
			return out, translate(err)
		case <-s.own.raw.dead:
			<-done
			return nil, lost(nil)
		case <-ended:
			ended = nil
			give = time.After(abortWait)
			s.abort()
		case <-give:
			s.own.close() // which gives it up as well
		case <-silence.C:
			give = time.After(abortWait)
			s.cutStreams()
		case stats := <-readings:
			silence.Reset(s.silenceLimit())
			s.observe(stats)
			if s.stall != nil && give == nil {
				give = time.After(abortWait)
				s.abort()
			}
		}
	}
}

func (s *departure) silenceLimit() time.Duration { return silenceMax + s.out.DowntimeLimit }

// abort asks libvirt to give the migration up.
func (s *departure) abort() {
	ctx, cancel := context.WithTimeout(context.Background(), abortWait)
	defer cancel()
	if err := s.shared.call(ctx, func(l *libvirt.Libvirt) error { return l.DomainAbortJob(s.domain) }); err != nil {
		s.h.config.Logger.Debug("cannot abort migration", "id", s.out.ID, "error", err)
	}
}

// cutStreams ends a migration whose target has stopped reading at the switchover. QEMU then keeps the guest paused, and
// answers no request, not even an abort, until a write to its streams fails.
func (s *departure) cutStreams() {
	s.stall = api.Errorf(api.CodeUnavailable, "the migration has made no progress for %s", api.TimeSpan(s.silenceLimit())).
		Do("it will be retried automatically")
	s.sockets.end()
	_ = s.out.Control.SetDeadline(time.Now()) // the target may not answer there either
}

// watchStats reports the statistics of a migration that is not stuck, until stop is called. It uses the migration's own
// connection, so that a silent QEMU neither delays other VMs nor is confused with them.
func (s *departure) watchStats(ctx context.Context) (_ <-chan jobStats, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	readings := make(chan jobStats)
	done := make(chan struct{})
	go func() {
		defer close(done)
		var last jobStats
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(statsEvery):
			}
			stats := s.readStats(ctx)
			if stats == nil || stats.stuckSince(last) {
				continue
			}
			last = stats
			select {
			case <-ctx.Done():
			case readings <- stats:
			}
		}
	}()
	return readings, func() {
		cancel()
		<-done
	}
}

// readStats also sets the downtime limit once the migration has begun. It returns nil after an error.
func (s *departure) readStats(ctx context.Context) jobStats {
	var stats jobStats
	err := s.own.call(ctx, func(l *libvirt.Libvirt) error {
		_, params, err := l.DomainGetJobStats(s.domain, 0)
		stats = parseJobStats(params)
		s.raiseDowntime(l, stats)
		return err
	})
	if err != nil {
		return nil
	}
	return stats
}

func (s *departure) observe(stats jobStats) {
	if stats.progress().TotalBytes == 0 || s.stall != nil {
		return
	}
	s.out.Tell(stats.progress())
	if stall := s.convergence.observe(stats); stall != nil {
		s.stall = stall
	}
}
