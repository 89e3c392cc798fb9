//go:build !race

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// virtualNet is a network within a synctest bubble. What is sent arrives later,
// in order, as over TCP: a lost packet comes with a delay, and what a cut holds up
// arrives when it ends.
type virtualNet struct {
	mu      sync.Mutex // guards what follows
	random  *rand.Rand
	hosts   map[string]*virtualListener // by address
	cut     map[[2]string]bool          // from, to
	changed chan struct{}               // closed and replaced when a cut begins or ends
	conns   map[*virtualConn]bool
	delay   time.Duration // at most, of a packet
	loss    float64       // share of packets that are sent again
	refuses bool          // who dials over a cut is told at once, as by a router
}

const resend = 200 * time.Millisecond // of a lost packet, as TCP does

func newVirtualNet(seed uint64) *virtualNet {
	return &virtualNet{random: rand.New(rand.NewPCG(seed, 1)), hosts: map[string]*virtualListener{}, cut: map[[2]string]bool{},
		changed: make(chan struct{}), conns: map[*virtualConn]bool{}, delay: time.Millisecond}
}

type virtualAddr string

func (virtualAddr) Network() string  { return "tcp" }
func (a virtualAddr) String() string { return string(a) }

// virtualListener is a port of a host.
type virtualListener struct {
	net     *virtualNet
	address string
	queue   chan net.Conn
	done    chan struct{}
	once    sync.Once
}

// listen binds an address, which a former process has left.
func (n *virtualNet) listen(address string) *virtualListener {
	l := &virtualListener{net: n, address: address, queue: make(chan net.Conn, 64), done: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[address] = l
	return l
}

func (l *virtualListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *virtualListener) Addr() net.Addr { return virtualAddr(l.address) }

func (l *virtualListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// dial connects a host to an address; it takes a round trip, and waits as long
// as either direction is cut.
func (n *virtualNet) dial(ctx context.Context, from, to string) (net.Conn, error) {
	for {
		n.mu.Lock()
		blocked, changed, l := n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}], n.changed, n.hosts[to]
		refuses := n.refuses
		n.mu.Unlock()
		if blocked && refuses {
			return nil, fmt.Errorf("dial %s: no route to host", to)
		}
		if !blocked {
			return n.connect(l, from, to)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("dial %s: %w", to, ctx.Err())
		}
	}
}

func (n *virtualNet) connect(l *virtualListener, from, to string) (net.Conn, error) {
	refused := fmt.Errorf("dial %s: connection refused", to)
	if l == nil {
		return nil, refused
	}
	there, back := newFlow(n, from, to), newFlow(n, to, from)
	near := &virtualConn{net: n, in: back, out: there, local: from, remote: to}
	far := &virtualConn{net: n, in: there, out: back, local: to, remote: from}
	select {
	case <-l.done:
		return nil, refused
	case l.queue <- far:
	default:
		return nil, refused
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[near], n.conns[far] = true, true
	return near, nil
}

// set cuts or heals one direction.
func (n *virtualNet) set(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = cut
	close(n.changed)
	n.changed = make(chan struct{})
}

// forget lets the connections of a host carry nothing any more, and tells nobody, as after a
// loss of power. New ones work.
func (n *virtualNet) forget(host string) {
	n.mu.Lock()
	conns := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	for _, c := range conns {
		c.out.mu.Lock()
		c.out.lost = c.out.lost || c.local == host || c.remote == host
		c.out.mu.Unlock()
	}
}

// reset ends the connections of a host, as its kernel does when a process ends.
func (n *virtualNet) reset(host string) {
	n.mu.Lock()
	var ends []*virtualConn
	for c := range n.conns {
		if c.local == host || c.remote == host {
			ends = append(ends, c)
		}
	}
	n.mu.Unlock()
	for _, c := range ends {
		_ = c.Close()
	}
}

// lateness is for how long the next packet is under way.
func (n *virtualNet) lateness() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := time.Duration(n.random.Int64N(int64(n.delay) + 1))
	if n.random.Float64() < n.loss {
		d += resend
	}
	return d
}

// flow is one direction of a connection.
type flow struct {
	net      *virtualNet
	from, to string

	mu      sync.Mutex // guards what follows
	packets []packet
	closed  bool
	lost    bool          // is whatever is written
	changed chan struct{} // closed and replaced at each change
}

type packet struct {
	data   []byte
	arrive time.Time
}

func newFlow(n *virtualNet, from, to string) *flow {
	return &flow{net: n, from: from, to: to, changed: make(chan struct{})}
}

// wake tells who waits. The caller holds mu.
func (f *flow) wake() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *flow) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.wake()
}

func (f *flow) write(b []byte) (int, error) {
	late := f.net.lateness()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return 0, io.ErrClosedPipe
	}
	if f.lost {
		return len(b), nil
	}
	at := time.Now().Add(late)
	if k := len(f.packets); k > 0 && f.packets[k-1].arrive.After(at) {
		at = f.packets[k-1].arrive
	}
	f.packets = append(f.packets, packet{append([]byte(nil), b...), at})
	f.wake()
	return len(b), nil
}

// take copies what has arrived; n is 0 when nothing has, and until is when
// something will.
func (f *flow) take(b []byte, cut bool) (n int, until time.Duration, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return 0, 0, nil, io.EOF
	}
	if cut || len(f.packets) == 0 {
		return 0, time.Hour, f.changed, nil
	}
	first := &f.packets[0]
	if wait := time.Until(first.arrive); wait > 0 {
		return 0, wait, f.changed, nil
	}
	n = copy(b, first.data)
	if first.data = first.data[n:]; len(first.data) == 0 {
		f.packets = f.packets[1:]
	}
	return n, 0, nil, nil
}

// virtualConn is one end of a connection.
type virtualConn struct {
	net           *virtualNet
	in, out       *flow
	local, remote string

	mu       sync.Mutex // guards deadline
	deadline time.Time
}

func (c *virtualConn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	for {
		c.net.mu.Lock()
		cut, healed := c.net.cut[[2]string{c.in.from, c.in.to}], c.net.changed
		c.net.mu.Unlock()
		n, wait, changed, err := c.in.take(b, cut)
		if n > 0 || err != nil {
			return n, err
		}
		c.mu.Lock()
		deadline := c.deadline
		c.mu.Unlock()
		if !deadline.IsZero() {
			if !time.Now().Before(deadline) {
				return 0, os.ErrDeadlineExceeded
			}
			wait = min(wait, time.Until(deadline))
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-changed:
		case <-healed:
		}
		timer.Stop()
	}
}

func (c *virtualConn) Write(b []byte) (int, error) { return c.out.write(b) }

func (c *virtualConn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	c.in.close()
	c.out.close()
	return nil
}

func (c *virtualConn) LocalAddr() net.Addr  { return virtualAddr(c.local) }
func (c *virtualConn) RemoteAddr() net.Addr { return virtualAddr(c.remote) }

func (c *virtualConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

func (c *virtualConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadline = t
	c.mu.Unlock()
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.wake()
	return nil
}

func (*virtualConn) SetWriteDeadline(time.Time) error { return nil }

// quality sets how long packets are under way at most, and how many are lost.
func (n *virtualNet) quality(delay time.Duration, loss float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay, n.loss = delay, loss
}
