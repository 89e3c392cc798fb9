package libvirt

import (
	"context"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
)

// QEMU pauses a guest as soon as it expects to send the rest within the downtime limit, so it tends to use all of it.
// A migration therefore starts with a fraction of the limit, and gets the whole limit if that does not converge.
const (
	firstDowntimeDivisor = 30
	shortLooksMax        = 3 // readings of the statistics with the lower limit, after the first pass over the memory
	// Auto-converge throttles after two seconds without progress, which the lower limit must not cause.
	throttledShortLooksMax = 2
)

// planPause decides whether the guest runs while its memory is copied. Its disks are always copied before the pause.
func (s *departure) planPause(ctx context.Context, emulated bool) error {
	var qemu uint64
	err := s.shared.call(ctx, func(l *libvirt.Libvirt) (err error) {
		qemu, err = l.ConnectGetVersion()
		return err
	})
	switch {
	case err != nil:
		return err
	case !converge.MustPause(emulated, qemu/1_000_000):
		s.aimLow(ctx)
	case !s.h.alwaysLive:
		s.h.config.Logger.Warn("VM pauses while its memory is copied, because live migration needs KVM or QEMU 9.0", "id", s.out.ID)
		s.flags &^= libvirt.MigrateLive
	}
	return nil
}

// aimLow sets the lower limit.
func (s *departure) aimLow(ctx context.Context) {
	if s.out.DowntimeLimit <= 0 {
		return
	}
	err := s.shared.call(ctx, func(l *libvirt.Libvirt) error {
		return s.limitDowntime(l, s.out.DowntimeLimit/firstDowntimeDivisor)
	})
	if err != nil {
		s.h.config.Logger.Debug("cannot lower the downtime limit", "id", s.out.ID, "error", err)
	}
}

func (s *departure) limitDowntime(l *libvirt.Libvirt, limit time.Duration) error {
	err := l.DomainMigrateSetMaxDowntime(s.domain, uint64(max(1, limit.Milliseconds())), 0)
	if err == nil {
		s.limit.Store(int64(limit))
	}
	return err
}

// raiseDowntime sets the whole limit, unless the lower one is set and has time left.
func (s *departure) raiseDowntime(l *libvirt.Libvirt, stats jobStats) {
	if stats.afterFirstPass() {
		s.lateLooks.Add(1)
	}
	looksMax := int64(shortLooksMax)
	if s.out.AutoConverge {
		looksMax = throttledShortLooksMax
	}
	limit := time.Duration(s.limit.Load())
	if limit < s.out.DowntimeLimit && (limit == 0 || s.lateLooks.Load() >= looksMax) {
		_ = s.limitDowntime(l, s.out.DowntimeLimit) // it is tried again with the next statistics
	}
}
