package linkwatch_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/internal/service/link/lib/linkwatch"
)

const (
	tick         = 50 * time.Millisecond
	switchWithin = 5 * tick
)

// site has one peer, whose addresses are the names of its links.
type site struct {
	*testing.T
	*linkwatch.Monitor
	cut   map[string]*atomic.Bool
	dials atomic.Int64
}

// wire silently drops what is written while its link is cut.
type wire struct {
	net.Conn
	cut *atomic.Bool
}

func (w wire) Write(p []byte) (int, error) {
	if w.cut.Load() {
		return len(p), nil
	}
	return w.Conn.Write(p)
}

func inSite(t *testing.T, test func(s *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, cut: map[string]*atomic.Bool{"primary": {}, "fallback": {}}}
		s.Monitor = linkwatch.New(linkwatch.Config{Tick: tick, Logger: hclog.NewNullLogger(), Dial: s.connect,
			DialEcho: func(ctx context.Context, _, address string) (net.Conn, error) { return s.connect(ctx, address) }})
		defer s.Close()
		test(s)
	})
}

func (s *site) connect(ctx context.Context, address string) (net.Conn, error) {
	s.dials.Add(1)
	for s.cut[address].Load() {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second):
		}
	}
	here, there := net.Pipe()
	go linkwatch.Echo(there)
	return wire{here, s.cut[address]}, nil
}

func (s *site) addFallback() {
	s.SetPeers(map[string]linkwatch.Peer{"id": {Name: "peer", Addresses: [2]string{"primary", "fallback"}, Voters: 2}})
	synctest.Wait()
}

func (s *site) open(ctx context.Context) net.Conn {
	conn, err := s.Dial(ctx, "id", "primary")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close() })
	return conn
}

func ping(conn net.Conn) error {
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}
	_, err := conn.Read([]byte{0})
	return err
}

func (s *site) after(d time.Duration, active string, primary, fallback linkwatch.State) {
	s.Helper()
	<-time.After(d)
	got := s.Address("id", "primary")
	if states := s.States()["peer"]; got != active || states != [2]linkwatch.State{primary, fallback} {
		s.Fatalf("the %s link is active, with the states %q", got, states)
	}
}

func TestASilentLinkEndsOnlyControlConnections(t *testing.T) {
	inSite(t, func(s *site) {
		control := s.open(linkwatch.Control(s.Context())) // older than the fallback link
		bulk := s.open(s.Context())
		s.addFallback()
		s.cut["primary"].Store(true)
		began := time.Now()
		if err := ping(control); !errors.Is(err, linkwatch.ErrSwitched) || time.Since(began) > switchWithin {
			s.Fatalf("got %v after %v", err, time.Since(began))
		}
		s.after(5*time.Second, "fallback", linkwatch.Down, linkwatch.Up)
		s.cut["primary"].Store(false)
		s.after(20*time.Second, "fallback", linkwatch.Up, linkwatch.Up)
		s.after(20*time.Second, "primary", linkwatch.Up, linkwatch.Up)
		if err := ping(bulk); err != nil {
			s.Fatal(err)
		}
	})
}

func TestAPendingDialTakesTheOtherLink(t *testing.T) {
	inSite(t, func(s *site) {
		s.cut["primary"].Store(true)
		s.addFallback()
		began := time.Now()
		if err := ping(s.open(s.Context())); err != nil || time.Since(began) > switchWithin {
			s.Fatalf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestAFlappingLinkIsUsedOnlyIfTheOtherFails(t *testing.T) {
	inSite(t, func(s *site) {
		s.addFallback()
		for range 10 {
			s.cut["primary"].Store(true)
			s.after(4*time.Second, "fallback", linkwatch.Down, linkwatch.Up)
			control := s.open(linkwatch.Control(s.Context()))
			s.cut["primary"].Store(false)
			<-time.After(15 * time.Second)
			if err := ping(control); err != nil {
				s.Fatal(err)
			}
		}
		s.after(0, "fallback", linkwatch.Unstable, linkwatch.Up)
		s.cut["fallback"].Store(true)
		s.after(switchWithin, "primary", linkwatch.Unstable, linkwatch.Up)
		s.after(linkwatch.FlapWindow, "primary", linkwatch.Up, linkwatch.Down)
	})
}

func TestADeadPeerChangesNoRoute(t *testing.T) {
	inSite(t, func(s *site) {
		s.addFallback()
		s.cut["primary"].Store(true)
		s.cut["fallback"].Store(true)
		s.after(time.Minute, "primary", "", "")
		s.cut["fallback"].Store(false)
		s.after(2*time.Second, "fallback", linkwatch.Down, linkwatch.Up)
	})
}

func TestWithoutAFallbackNothingIsProbedOrClosed(t *testing.T) {
	inSite(t, func(s *site) {
		control := s.open(linkwatch.Control(s.Context()))
		s.SetPeers(nil)
		s.after(30*time.Second, "primary", "", "")
		if s.dials.Load() != 1 || !s.PrimaryWorks(s.Context()) {
			s.Fatalf("%d dials", s.dials.Load())
		}
		s.addFallback()
		s.SetPeers(nil)
		if err := ping(control); err != nil {
			s.Fatal(err)
		}
	})
}

func TestPrimaryWorksWaitsForANewProbe(t *testing.T) {
	inSite(t, func(s *site) {
		s.addFallback()
		for _, cut := range []bool{false, true} {
			s.cut["primary"].Store(cut)
			if s.PrimaryWorks(s.Context()) == cut {
				s.Errorf("wrong result with cut = %t", cut)
			}
		}
	})
}
