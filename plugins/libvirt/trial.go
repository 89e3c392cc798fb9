package libvirt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
)

const (
	trialTime     = 2 * time.Minute  // for a guest to show that KVM works
	trialPatience = 10 * time.Second // of whoever asks within a limit of their own
)

// errUndecided is what whoever asked hears of a trial that goes on.
var errUndecided = errors.New("no test VM has run yet; still trying")

// trial is a guest that shows whether KVM works. A busy machine may take long over
// it, so it goes on when whoever asked has no more time.
type trial struct {
	conn *conn
	done chan struct{}
	err  error // once done is closed
}

// try waits for the trial that is under way, or begins one. Who has a limit of their
// own waits for the one that they begin, and not for long. The caller holds the lock
// of the acceleration.
func (h *Hypervisor) try(ctx context.Context, c *conn, a *acceleration) error {
	h.mu.Lock()
	t, patience := h.trial, time.Duration(0)
	if t == nil {
		t, patience = &trial{conn: c, done: make(chan struct{})}, trialPatience
		h.trial = t
		go func() {
			defer close(t.done)
			t.err = probeGuest(context.WithoutCancel(ctx), c, a)
		}()
	}
	h.mu.Unlock()
	if _, limited := ctx.Deadline(); !limited {
		patience = trialTime + callTimeout
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-t.done:
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		select {
		case <-t.done:
		default:
			return errUndecided
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trial = nil
	if t.err != nil && t.conn != c {
		return errUndecided // its connection may have been lost
	}
	return t.err
}

// probeGuest starts a guest without disks that libvirt forgets at its end, and
// waits until its CPU has done something.
func probeGuest(ctx context.Context, c *conn, a *acceleration) error {
	const (
		memoryKiB = 32 << 10
		every     = 50 * time.Millisecond
		cpuNeeded = uint64(20 * time.Millisecond)
	)
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	id := uuid.NewString()
	d := &domainXML{
		Type: a.virtType, Name: "debvisor-probe-" + id, UUID: id,
		Memory: memoryXML{Unit: "KiB", Value: memoryKiB}, VCPU: vcpuXML{Value: 1},
		OS: osXML{Type: osTypeXML{Arch: a.arch, Machine: "q35", Value: "hvm"}}, OnCrash: "destroy",
		Devices: devicesXML{Emulator: a.emulator},
	}
	text, err := d.encode()
	if err != nil {
		return err
	}
	var domain libvirt.Domain
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		domain, err = l.DomainCreateXML(text, libvirt.DomainStartAutodestroy)
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		_ = c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error { return l.DomainDestroyFlags(domain, 0) })
	}()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		var vcpus []libvirt.VcpuInfo
		var state int32
		err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
			if state, _, err = l.DomainGetState(domain, 0); err != nil {
				return err
			}
			vcpus, _, err = l.DomainGetVcpus(domain, 1, 0)
			return err
		})
		if err != nil {
			return err
		}
		if libvirt.DomainState(state) != libvirt.DomainRunning {
			return fmt.Errorf("it stopped with state %d", state)
		}
		if len(vcpus) > 0 && vcpus[0].CPUTime >= cpuNeeded {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("its vCPU made no progress: %w", ctx.Err())
		case <-tick.C:
		}
	}
}
