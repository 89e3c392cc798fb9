package libvirt_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/plugins/libvirt"
)

const (
	procThaw         = 336
	procSetTime      = 338
	procAddresses    = 353
	procGuestInfo    = 418
	procAgentTimeout = 420
)

// stuckAgent is a daemon whose guest agent never answers. A call to the agent blocks its connection,
// as five of them do in libvirtd.
type stuckAgent struct {
	h        *libvirt.Hypervisor
	id       string
	timeouts chan int32  // one for each response timeout that was set
	stuck    chan uint32 // one procedure for each call that is never answered
}

func newStuckAgent(t *testing.T) *stuckAgent {
	t.Helper()
	spec := fullSpec()
	text, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	text = strings.Replace(text, `name="org.qemu.guest_agent.0"`, `name="org.qemu.guest_agent.0" state="connected"`, 1)
	id := uuid.MustParse(spec.ID)
	handle := append(append(xdrString(nil, "guest"), id[:]...), xdrInts(1)...)
	replies := map[uint32][]byte{
		procAuthList: xdrInts(1, 0), procDomainLookup: handle, procDomainState: xdrInts(1, 1), procDomainXML: xdrString(nil, text),
		procDomainsStats: xdrInts(0),
		procAgentTimeout: xdrInts(0), procEventRegister: xdrInts(1),
	}
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &stuckAgent{id: spec.ID, timeouts: make(chan int32, 16), stuck: make(chan uint32, 16)}
	if s.h, err = libvirt.Open(libvirt.Config{Socket: socket, ClusterID: spec.ClusterID, StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = s.h.Close(), listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go s.serve(t.Context(), conn, replies)
		}
	}()
	return s
}

func (s *stuckAgent) serve(ctx context.Context, conn net.Conn, replies map[uint32][]byte) {
	defer func() { _ = conn.Close() }()
	for head := make([]byte, packetHeadLen); ; {
		if _, err := io.ReadFull(conn, head); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(head)-packetHeadLen)
		if _, err := io.ReadFull(conn, body); err != nil {
			return
		}
		procedure := binary.BigEndian.Uint32(head[12:])
		switch procedure {
		case procAgentTimeout:
			s.timeouts <- int32(binary.BigEndian.Uint32(body[len(body)-8:]))
		case procShutdown, procThaw, procSetTime, procAddresses, procGuestInfo:
			s.stuck <- procedure
			<-ctx.Done()
			return
		}
		if _, err := conn.Write(packet(head, packetReply, packetOK, replies[procedure])); err != nil {
			return
		}
	}
}

func TestStuckGuestAgentBlocksNoOtherCalls(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *stuckAgent) error{
		"info": func(ctx context.Context, s *stuckAgent) error { _, err := s.h.GuestInfo(ctx, s.id); return err },
		"thaw": func(ctx context.Context, s *stuckAgent) error { _, err := s.h.ThawGuest(ctx, s.id); return err },
		"time": func(ctx context.Context, s *stuckAgent) error { return s.h.SetGuestTime(ctx, s.id) },
		"stop": func(ctx context.Context, s *stuckAgent) error { _, err := s.h.Stop(ctx, s.id, time.Hour); return err },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStuckAgent(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done := make(chan error, 1)
			go func() { done <- call(ctx, s) }()
			select {
			case err := <-done:
				t.Fatalf("the call did not reach the agent: %v", err)
			case procedure := <-s.stuck:
				// libvirt has a fixed timeout for a shutdown.
				if procedure != procShutdown && (len(s.timeouts) == 0 || <-s.timeouts <= 0) {
					t.Fatal("libvirt would wait for the agent forever")
				}
			}
			if _, err := s.h.Sample(t.Context()); err != nil {
				t.Errorf("another call failed: %v", err)
			}
			cancel()
			if err := <-done; !errors.Is(err, context.Canceled) {
				t.Errorf("the cancelled call returned %v", err)
			}
		})
	}
}

func TestStuckGuestAgentGetsOneCallAtATime(t *testing.T) {
	t.Parallel()
	s := newStuckAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-s.stuck
		cancel()
	}()
	if err := s.h.SetGuestTime(ctx, s.id); !errors.Is(err, context.Canceled) {
		t.Fatalf("the cancelled call returned %v", err)
	}
	if !s.h.AgentBusy(s.id) {
		t.Error("a second call could be sent while libvirt still waits for the first")
	}
}
