package agent_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// diskChanger fails changes of disks on request, and notices those that overlap with a capture.
type diskChanger struct {
	plugins.Updater
	plugins.Disks
	refuses, captured, overlapped atomic.Bool
	attempts, changes             atomic.Int32
}

func (c *diskChanger) change(do func() error) error {
	defer c.attempts.Add(1)
	if c.captured.Load() {
		c.overlapped.Store(true)
	}
	if c.refuses.Load() {
		return api.Errorf(api.CodeUnavailable, "not now")
	}
	defer c.changes.Add(1)
	return do()
}

func (c *diskChanger) Update(ctx context.Context, spec plugins.DomainSpec) error {
	return c.change(func() error { return c.Updater.Update(ctx, spec) })
}

func (c *diskChanger) GrowDisk(ctx context.Context, id string, disk plugins.Source, sizeBytes int64) error {
	return c.change(func() error { return c.Disks.GrowDisk(ctx, id, disk, sizeBytes) })
}

// withFailedChange runs a VM whose change of disks waits for its retry, and returns a function that captures the VM.
func withFailedChange(t *testing.T, edit func(*host)) (*host, *diskChanger, func(during func())) {
	changer := &diskChanger{}
	nodes := make(chan agent.Node, 1)
	h := one(t, func(h *host) {
		h.change = func(c *agent.Config) {
			changer.Updater = h.hv
			changer.Disks = h.hv
			c.Updater = changer
			c.Disks = changer
			c.Changes = h.hv
			c.Services = []agent.Service{{Run: func(ctx context.Context, n agent.Node) error {
				nodes <- n
				<-ctx.Done()
				return nil
			}}}
		}
	})
	id := h.run(vm("web"))
	changer.refuses.Store(true)
	edit(h)
	h.until("the change has failed", func(*fsm.View) bool { return changer.attempts.Load() > 0 })
	return h, changer, func(during func()) {
		spec := plugins.CaptureSpec{Series: agent.StandbySeries, Mark: uuid.NewString()}
		err := (<-nodes).ReadVM(t.Context(), id, spec, func(ctx context.Context, _ *agent.Captured) error {
			changer.captured.Store(true)
			defer changer.captured.Store(false)
			during()
			return ctx.Err()
		})
		if err != nil || changer.overlapped.Load() {
			t.Errorf("the capture ended with %v; a change overlapped with it: %t", err, changer.overlapped.Load())
		}
	}
}

func attachDisk(h *host) {
	h.edit("web", func(v *api.VM) { v.Disks = append(slices.Clone(v.Disks), api.Disk{Name: "big", SizeBytes: api.GiB}) })
}

func growRoot(h *host) {
	volume := *fsm.Volumes.Get(h.log.f.Read(), "default/web-root")
	volume.SizeBytes += api.GiB
	put(h, fsm.Volumes.Put, volume)
}

func TestADiskIsPluggedBeforeItIsCaptured(t *testing.T) {
	t.Parallel()
	_, changer, capture := withFailedChange(t, attachDisk)
	changer.refuses.Store(false)
	capture(func() {
		if changer.changes.Load() == 0 {
			t.Error("the disk is not plugged")
		}
	})
}

func TestAFailingChangeOfDisksWaitsForACapture(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*host){"attach": attachDisk, "grow": growRoot} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, changer, capture := withFailedChange(t, edit)
			capture(func() {
				changer.refuses.Store(false)
				began := h.log.f.Read().Time()
				h.until("a retry is due", func(v *fsm.View) bool { return v.Time().Sub(began).Seconds() > 6 })
			})
			h.until("the change is done", func(*fsm.View) bool { return changer.changes.Load() > 0 })
		})
	}
}
