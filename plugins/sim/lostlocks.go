package sim

import (
	"context"

	"github.com/debvisor/debvisor/plugins"
)

// LoseLocks plays an NFS server that drops the locks of an executing guest. Like QEMU, the guest notices nothing until it writes,
// which FailStorage plays. After that, Unpause has no effect. The next start takes new locks.
func (h *Hypervisor) LoseLocks(id string) error {
	return h.alter(id, "changed", func(r *record) *record {
		out := *r
		out.LocksLost = true
		return &out
	})
}

// LocksLost reports whether LoseLocks has hit this run of a guest.
func (h *Hypervisor) LocksLost(ctx context.Context, guest plugins.Domain) (bool, error) {
	if err := h.usable(ctx); err != nil {
		return false, err
	}
	d := h.find(guest.ID)
	if d == nil {
		return false, nil
	}
	r := d.record.Load()
	return r != nil && r.executing() && r.LocksLost, nil
}
