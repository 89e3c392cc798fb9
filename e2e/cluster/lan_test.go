//go:build e2e

package cluster_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	namespaces "github.com/vishvananda/netns"

	"github.com/debvisor/debvisor/e2e/lab"
)

// The network that some lab nodes share with an observer.
const (
	lanBridge   = "brlan"     // on each node, with a port to the outside
	lanObserver = "10.99.0.1" // address of the observer …
	lanGuest    = "10.99.0.2" // … and of the guest
	lanPort     = "7000"      // that the observer listens on
	pingEvery   = 50 * time.Millisecond
	pingAgain   = 10 * time.Second // an answer that comes later is not looked for
)

// lan is a switch in a network namespace of its own, to which the bridges of
// some nodes are cabled, and an observer at it. A guest that is connected sends
// one number after another; it is asked for an echo all the while.
type lan struct {
	ns   namespaces.NsHandle
	wait sync.WaitGroup

	mu       sync.Mutex // guards below
	conns    []interface{ Close() error }
	last     int      // number that the guest has sent
	wrong    []string // what a single guest that loses nothing would not do
	asked    map[uint16]time.Time
	answered map[uint16]time.Time
	gap      time.Duration // longest between two answers
	heard    time.Time     // last answer
	sent     uint16
}

// startLAN cables the nodes to a new switch and observes it until the test
// ends.
func startLAN(t *testing.T, nodes ...*lab.Node) *lan {
	t.Helper()
	l := &lan{asked: map[uint16]time.Time{}, answered: map[uint16]time.Time{}}
	type sockets struct {
		counter net.Listener
		echoes  net.PacketConn
		err     error
	}
	made := make(chan sockets, 1)
	go func() {
		runtime.LockOSThread() // for good: the thread, and nobody else, is in the new namespace
		var s sockets
		if l.ns, s.err = namespaces.New(); s.err == nil {
			s.err = cableLAN(nodes)
		}
		if s.err == nil {
			s.counter, s.err = net.Listen("tcp", net.JoinHostPort(lanObserver, lanPort))
		}
		if s.err == nil {
			s.echoes, s.err = net.ListenPacket("ip4:icmp", lanObserver)
		}
		made <- s
	}()
	s := <-made
	t.Cleanup(func() {
		l.mu.Lock()
		conns := slices.Clone(l.conns)
		l.mu.Unlock()
		for _, c := range conns {
			_ = c.Close()
		}
		l.wait.Wait()
		_ = l.ns.Close()
	})
	for _, c := range []interface{ Close() error }{s.counter, s.echoes} {
		if c != nil && s.err == nil {
			l.conns = append(l.conns, c)
		}
	}
	if s.err != nil {
		t.Fatalf("make the observed network: %v", s.err)
	}
	l.wait.Go(func() { l.count(s.counter) })
	l.wait.Go(func() { l.hear(s.echoes) })
	l.wait.Go(func() { l.ask(s.echoes) })
	return l
}

// cableLAN makes the switch in the namespace of the calling thread, and a bridge in
// that of each node.
func cableLAN(nodes []*lab.Node) error {
	run := func(words ...string) error {
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(words, " "), err, out)
		}
		return nil
	}
	steps := [][]string{
		{"ip", "link", "set", "lo", "up"},
		{"ip", "link", "add", "switch", "type", "bridge"},
		{"ip", "addr", "add", lanObserver + "/24", "dev", "switch"},
		{"ip", "link", "set", "switch", "up"},
	}
	for i, n := range nodes {
		port, pid := fmt.Sprintf("port%d", i), strings.Split(n.NetNS(), "/")[2]
		in := []string{"nsenter", "--net=" + n.NetNS()}
		steps = append(steps,
			[]string{"ip", "link", "add", port, "type", "veth", "peer", "name", "uplink0", "netns", pid},
			[]string{"ip", "link", "set", port, "master", "switch", "up"},
			slices.Concat(in, []string{"ip", "link", "add", lanBridge, "type", "bridge"}),
			slices.Concat(in, []string{"ip", "link", "set", "uplink0", "master", lanBridge, "up"}),
			slices.Concat(in, []string{"ip", "link", "set", lanBridge, "up"}))
	}
	for _, s := range steps {
		if err := run(s...); err != nil {
			return err
		}
	}
	return nil
}

func (l *lan) note(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wrong = append(l.wrong, fmt.Sprintf(format, args...))
}

// count reads the guest's numbers from its one connection: each is one above
// the last.
func (l *lan) count(listener net.Listener) {
	conn, err := listener.Accept()
	if err != nil {
		return // the test is over
	}
	l.mu.Lock()
	l.conns = append(l.conns, conn)
	l.mu.Unlock()
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		n, err := strconv.Atoi(lines.Text())
		l.mu.Lock()
		was := l.last
		l.last = n
		l.mu.Unlock()
		if err != nil || n != was+1 {
			l.note("after %d it sent %q", was, lines.Text())
		}
	}
	if err := lines.Err(); err == nil {
		l.note("it ended its connection after %d", l.reached())
	}
}

// reached is the number that the guest has sent last.
func (l *lan) reached() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// ask asks the guest for echoes (RFC 792).
func (l *lan) ask(conn net.PacketConn) {
	to := &net.IPAddr{IP: net.ParseIP(lanGuest)}
	for tick := time.NewTicker(pingEvery); ; <-tick.C {
		l.mu.Lock()
		l.sent++
		n := l.sent
		l.asked[n] = time.Now()
		delete(l.answered, n)
		l.mu.Unlock()
		packet := []byte{8, 0, 0, 0, 0xde, 0xb0, 0, 0}
		binary.BigEndian.PutUint16(packet[6:], n)
		binary.BigEndian.PutUint16(packet[2:], internetChecksum(packet))
		if _, err := conn.WriteTo(packet, to); err != nil && strings.Contains(err.Error(), "use of closed") {
			tick.Stop()
			return
		}
	}
}

// hear takes the answers. Each is wanted once.
func (l *lan) hear(conn net.PacketConn) {
	p := make([]byte, 1500)
	for {
		n, _, err := conn.ReadFrom(p)
		if err != nil {
			return // the test is over
		}
		if n < 8 || p[0] != 0 || p[4] != 0xde || p[5] != 0xb0 {
			continue
		}
		seq, now := binary.BigEndian.Uint16(p[6:]), time.Now()
		l.mu.Lock()
		if !l.answered[seq].IsZero() && now.Sub(l.asked[seq]) < pingAgain {
			l.wrong = append(l.wrong, fmt.Sprintf("echo %d was answered %v and %v after it was asked for", seq, l.answered[seq].Sub(l.asked[seq]), now.Sub(l.asked[seq])))
		}
		l.answered[seq] = now
		if !l.heard.IsZero() {
			l.gap = max(l.gap, now.Sub(l.heard))
		}
		l.heard = now
		l.mu.Unlock()
	}
}

func internetChecksum(p []byte) uint16 {
	var sum uint32
	for i := 0; i < len(p); i += 2 {
		sum += uint32(p[i])<<8 | uint32(p[i+1])
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

// silence is the longest time without an answer since the last call.
func (l *lan) silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.gap
	l.gap = 0
	return was
}

// check fails the test when the observer saw what it should not.
func (l *lan) check(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.wrong {
		t.Error(w)
	}
	l.wrong = nil
}
