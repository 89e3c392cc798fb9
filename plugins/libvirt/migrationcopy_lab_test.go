//go:build lab

package libvirt_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	virt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// faultyStream asks before each write whether that fails.
type faultyStream struct {
	net.Conn
	fault func(bytes int) error
}

func (s faultyStream) Write(p []byte) (int, error) {
	err := s.fault(len(p))
	if errors.Is(err, errDropped) {
		return len(p), nil
	}
	if err != nil {
		return 0, err
	}
	return s.Conn.Write(p)
}

// streamRig migrates a guest without disks through streams that fail.
type streamRig struct {
	*testing.T
	source   *machine
	from, to *libvirt.Hypervisor
	spec     plugins.DomainSpec
	out      plugins.Departure
}

var (
	errArrived = errors.New("the guest has arrived")
	errDropped = errors.New("the write succeeds, and its bytes are lost")
)

func newStreamRig(t *testing.T) *streamRig {
	machines := twoMachines(t)
	r := &streamRig{T: t, source: machines[0], from: machines[0].opened(t), to: machines[1].opened(t), spec: machines[0].spec(t)}
	r.spec.Disks = nil
	r.out = plugins.Departure{ID: r.spec.ID, Gen: r.spec.Gen, DowntimeLimit: 5 * time.Second, Connections: 4}
	r.out.BandwidthMax = 16 * api.MiB // much is left for the switchover
	succeed(t, r.from.Start(t.Context(), r.spec))
	booted(t, r.from, r.spec.ID, 1)
	return r
}

// try never commits, and checks that the guest still runs on the source. fault is also asked before a stream is opened.
func (r *streamRig) try(fault func(ctx context.Context, bytes int) error) error {
	r.out.Dial = func(ctx context.Context, channel string) (net.Conn, error) {
		if err := fault(ctx, 0); err != nil {
			return nil, err
		}
		near, far := wire(r)
		go func() { _ = r.to.Join(context.WithoutCancel(ctx), r.spec.ID, channel, far) }()
		return faultyStream{near, func(bytes int) error { return fault(ctx, bytes) }}, nil
	}
	kernel := r.spec.Boot.Kernel
	arrival := announced(r, r.from, r.spec, kernel, plugins.Source{Path: kernel})
	sent, _ := move(r, r.from, r.to, r.out, arrival, func() error { return errArrived })
	succeed(r, r.from.Continue(r.Context(), r.spec.ID, r.spec.Gen))
	if got := typed(r, r.from, r.spec.ID, "echo $((6*7))"); got != "42" {
		r.Fatalf("after %v, the guest answers %q", sent, got)
	}
	return sent
}

func TestAStalledSwitchoverResumesTheGuest(t *testing.T) {
	r := newStreamRig(t)
	daemon := r.source.client(t)
	err := r.try(func(ctx context.Context, _ int) error {
		if r.paused(daemon) {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	if api.CodeOf(err) != api.CodeUnavailable {
		t.Fatalf("got %v, want an error that is retried", err)
	}
}

// QEMU has sent everything here, and answers its monitor while it waits for the target.
func TestALostSwitchoverResumesTheGuest(t *testing.T) {
	r := newStreamRig(t)
	daemon := r.source.client(t)
	err := r.try(func(context.Context, int) error {
		if r.paused(daemon) {
			return errDropped
		}
		return nil
	})
	if api.CodeOf(err) != api.CodeUnavailable {
		t.Fatalf("got %v, want an error that is retried", err)
	}
}

func (r *streamRig) paused(daemon *virt.Libvirt) bool {
	state, _, _ := daemon.DomainGetState(virt.Domain{UUID: virt.UUID(uuid.MustParse(r.spec.ID))}, 0)
	return virt.DomainState(state) == virt.DomainPaused
}

func TestAGuestSurvivesBrokenStreams(t *testing.T) {
	r := newStreamRig(t)
	for round := range int64(20) {
		limit := round % 2 * round * api.MiB
		var sent atomic.Int64
		err := r.try(func(_ context.Context, bytes int) error {
			if sent.Add(int64(bytes)) >= limit {
				return net.ErrClosed
			}
			return nil
		})
		if errors.Is(err, errArrived) {
			t.Fatalf("the guest has arrived through streams that broke after %d bytes", limit)
		}
	}
	if err := r.try(func(context.Context, int) error { return nil }); !errors.Is(err, errArrived) {
		t.Fatalf("the guest can no longer migrate: %v", err)
	}
}

// renamingStream changes the name of a memory block, which only the target's QEMU notices.
type renamingStream struct{ net.Conn }

func (s renamingStream) Write(p []byte) (int, error) {
	return s.Conn.Write(bytes.ReplaceAll(p, []byte("pc.bios"), []byte("no.such")))
}

func TestAMigrationFailsWithTheErrorOfTheTarget(t *testing.T) {
	r := newStreamRig(t)
	r.out.Dial = func(ctx context.Context, channel string) (net.Conn, error) {
		near, far := wire(r)
		go func() { _ = r.to.Join(context.WithoutCancel(ctx), r.spec.ID, channel, far) }()
		return renamingStream{near}, nil
	}
	kernel := r.spec.Boot.Kernel
	var messages []string
	for range 2 {
		arrival := announced(r, r.from, r.spec, kernel, plugins.Source{Path: kernel})
		sent, _ := move(r, r.from, r.to, r.out, arrival, func() error { return errArrived })
		succeed(r, r.from.Continue(r.Context(), r.spec.ID, r.spec.Gen))
		messages = append(messages, api.AsError(sent).Message)
		t.Log(sent)
	}
	if !strings.Contains(messages[0], "no.such") || messages[0] != messages[1] {
		t.Errorf("got %q, want the target's reason twice", messages)
	}
}
