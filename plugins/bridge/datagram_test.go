//go:build lab && !race

package bridge_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// listenUDP sends back what comes to a port of the station, until the test
// ends. It returns how many datagrams came.
func (s *station) listenUDP(port int) *atomic.Int64 {
	s.t.Helper()
	came := new(atomic.Int64)
	check(s.t, in(s.t, s.path, func() error {
		conn, err := net.ListenPacket("udp", fmt.Sprintf(":%d", port))
		if err != nil {
			return err
		}
		s.t.Cleanup(func() { _ = conn.Close() })
		go func() {
			p := make([]byte, 1<<16)
			for {
				n, from, err := conn.ReadFrom(p)
				if err != nil {
					return
				}
				came.Add(1)
				_, _ = conn.WriteTo(p[:n], from)
			}
		}()
		return nil
	}))
	return came
}

// sendTime is for how long datagrams are sent that may come to nothing.
const sendTime = 10 * time.Second

// sendUDP sends datagrams until one comes back, or an error does.
func (s *station) sendUDP(to string, bytes int) error {
	s.t.Helper()
	conn, err := s.dialUDP(to)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	p := make([]byte, bytes)
	for begun := time.Now(); time.Since(begun) < sendTime; {
		if _, err := conn.Write(p); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(dropTime)); err != nil {
			return err
		}
		n, err := conn.Read(make([]byte, bytes+1))
		if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
			continue
		}
		if err == nil && n != bytes {
			err = fmt.Errorf("%d bytes came back", n)
		}
		return err
	}
	return errors.New("nothing came back")
}

// rulesAreReplacedAtOnce: while rules are replaced again and again, what is
// closed in all of them never passes, and what is open in all of them always
// does.
func rulesAreReplacedAtOnce(t *testing.T) {
	needPrograms(t)
	w := newWorld(t)
	n := w.open(t)
	check(t, ensure(n, "lan"))
	server := w.station(t, "lan", 1, "", "10.80.0.1/24")
	client := w.station(t, "lan", 2, "", "10.80.0.2/24")
	closed := server.listenUDP(82)
	server.listenUDP(80)
	check(t, client.sendUDP("10.80.0.1:82", 10)) // it would pass without rules
	closed.Store(0)
	server.port.Filtered, server.port.Firewalls, server.port.AntiSpoof = true, []string{"default/server"}, true
	p := plugins.Protection{Ports: []plugins.Port{server.port}, Firewalls: []plugins.Firewall{{Key: "default/server"}}}
	rules := func(i int) {
		p.Firewalls[0].Rules = []api.FirewallRule{{Direction: api.Ingress, Protocol: api.ProtocolUDP, Ports: []string{"80", fmt.Sprint(90 + i)},
			CIDRs: []string{netip.PrefixFrom(netip.MustParseAddr("10.80.0.2"), 32-i%2).Masked().String()}}}
		protect(t, n, p)
	}
	rules(0)
	stop, first, sent := make(chan struct{}), make(chan struct{}), 0
	begun := sync.OnceFunc(func() { close(first) })
	var sending sync.WaitGroup
	sending.Go(func() {
		defer begun()
		for ; ; sent++ {
			if sent > 0 {
				begun()
			}
			select {
			case <-stop:
				return
			default:
			}
			// Each from a port of its own: none of them belongs to a connection.
			conn, err := client.dialUDP("10.80.0.1:82")
			if err == nil {
				_, err = conn.Write([]byte("x"))
				err = errors.Join(err, conn.Close())
			}
			if err = errors.Join(err, client.askUDP("10.80.0.1:80")); err != nil {
				t.Errorf("after %d datagrams: %v", sent, err)
				return
			}
		}
	})
	<-first
	for i := 1; i <= 12; i++ {
		rules(i)
	}
	close(stop)
	sending.Wait()
	if came := closed.Load(); came != 0 || sent == 0 {
		t.Errorf("%d datagrams came to the closed port, %d to the open one", came, sent)
	}
}

// askUDP sends one datagram and wants it back: there is no second one.
func (s *station) askUDP(to string) error {
	conn, err := s.dialUDP(to)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return talk(conn, passTime)
}
