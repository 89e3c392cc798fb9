package sim

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
)

// earlyExit is how the process of a guest ends during its start.
type earlyExit struct {
	after time.Duration
	err   error
}

// FailStarts makes each start fail with err after a time, as when QEMU cannot open a disk. A nil error ends that.
func (h *Hypervisor) FailStarts(err error, after time.Duration) {
	h.earlyExit.Store(&earlyExit{after: after, err: err})
}

// exitEarly plays FailStarts. libvirt lists a domain as paused while it starts, and sends no event when the start fails.
// The caller holds d.mu.
func (h *Hypervisor) exitEarly(ctx context.Context, d *domain, r *record) error {
	exit := h.earlyExit.Load()
	if exit == nil || exit.err == nil {
		return nil
	}
	if err := h.save(d, r.with(api.InstancePaused, "starting up"), "defined"); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-time.After(exit.after):
	}
	failed := d.record.Load().ended(api.InstanceFailed, "failed")
	if err := h.records.put(d.id, failed); err != nil {
		return err
	}
	d.change(failed)
	return exit.err
}
