package sim

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Logs = (*Hypervisor)(nil)

// printedMax is how much is kept of what a guest printed before its last start.
const printedMax = 16 << 10

// ConsoleLog implements plugins.Logs. What a guest prints while it runs is
// computed; what it printed before its end is in its record.
func (h *Hypervisor) ConsoleLog(ctx context.Context, id string, since time.Time) (io.ReadCloser, error) {
	if err := h.usable(ctx); err != nil {
		return nil, err
	}
	d := h.find(id)
	if d == nil {
		return nil, api.Errorf(api.CodeNotFound, "no domain %s", id)
	}
	r := d.record.Load()
	if r == nil || !r.executing() && r.Printed == "" {
		return nil, api.Errorf(api.CodeNotFound, "the simulated VM has no console output yet").Do("start the VM")
	}
	earlier, now := r.Printed, time.Now()
	switch {
	case since.After(now):
		return io.NopCloser(strings.NewReader("")), nil
	case r.executing() && since.After(r.StartedAt):
		earlier = "" // what the guest printed before its last start has no time but that
	}
	return io.NopCloser(strings.NewReader(earlier + h.printedBy(d, r, now))), nil
}

// printedBy is what a guest has printed since its start.
func (h *Hypervisor) printedBy(d *domain, r *record, now time.Time) string {
	if !r.executing() {
		return ""
	}
	c := &console{hypervisor: h, domain: d, record: r, boot: bootText(r, h.config)}
	c.skip(now, true)
	c.collect(now)
	return string(c.pending)
}

// keepPrinted gives the record that follows another what was printed by then. The
// caller holds d.mu; nobody else has seen the record yet.
func (h *Hypervisor) keepPrinted(d *domain, next *record) {
	last := d.record.Load()
	if last == nil {
		return
	}
	next.Printed = last.Printed
	if !last.executing() || next.executing() && next.StartedAt.Equal(last.StartedAt) {
		return
	}
	text := last.Printed + h.printedBy(d, last, time.Now())
	next.Printed = text[max(0, len(text)-printedMax):]
	d.outMu.Lock()
	defer d.outMu.Unlock()
	d.started = d.dropped + len(d.typed)
}
