package supervise

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/debvisor/debvisor/ha/supervisor"
)

const (
	dialAgain  = 200 * time.Millisecond
	messageMax = 4096 // that wait to be written
)

// Client is an agent's connection to the supervisor, made again when it breaks.
type Client struct {
	path string

	mu      sync.Mutex // guards below
	line    *line      // nil: no connection
	changed chan struct{}
}

// line is one connection.
type line struct {
	conn    net.Conn
	told    uint64
	out     []message
	waiting chan struct{} // holds a token while there is something to write
	seen    uint64
	status  *supervisor.Status    // nil: the supervisor has not spoken yet
	guards  map[key]chan<- answer // by those who wait
	closed  chan struct{}         // when it has ended
}

// NewClient is a client of the supervisor in that socket. Run makes it work.
func NewClient(path string) *Client { return &Client{path: path, changed: make(chan struct{})} }

// Run keeps the connection until ctx ends; then it returns nil.
func (c *Client) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		var d net.Dialer
		if conn, err := d.DialContext(ctx, "unix", c.path); err == nil {
			c.serve(ctx, conn)
		}
		select {
		case <-ctx.Done():
		case <-time.After(dialAgain):
		}
	}
	return nil
}

func (c *Client) serve(ctx context.Context, conn net.Conn) {
	l := &line{conn: conn, waiting: make(chan struct{}, 1), guards: map[key]chan<- answer{}, closed: make(chan struct{})}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	c.mu.Lock()
	c.line = l
	c.mu.Unlock()
	var writer sync.WaitGroup
	writer.Go(func() { c.write(l) })
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, lineMax)
	for lines.Scan() {
		var r reply
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			break
		}
		c.take(l, r)
	}
	_ = conn.Close()
	c.mu.Lock()
	c.line = nil
	close(l.closed)
	c.broadcast()
	c.mu.Unlock()
	writer.Wait()
}

// take takes in a line of the supervisor. A guard that nobody waits for any more
// is given back.
func (c *Client) take(l *line, r reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.seen = max(l.seen, r.Seen)
	if r.Status != nil {
		l.status = r.Status
	}
	for _, a := range r.Answers {
		k := key{a.VM, a.Gen}
		if waits := l.guards[k]; waits != nil {
			delete(l.guards, k)
			waits <- a // has room for one
		} else if a.Accepted {
			c.send(l, supervisor.Release{VM: a.VM, Gen: a.Gen}, nil)
		}
	}
	c.broadcast()
}

func (c *Client) broadcast() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// send queues a message. The caller holds c.mu.
func (c *Client) send(l *line, e supervisor.Event, with func(*message)) {
	m, ok := encode(e)
	if !ok {
		return
	}
	if len(l.out) == messageMax {
		_ = l.conn.Close() // the supervisor reads nothing: begin anew
		return
	}
	l.told++
	m.N = l.told
	if with != nil {
		with(&m)
	}
	l.out = append(l.out, m)
	select {
	case l.waiting <- struct{}{}:
	default:
	}
}

func (c *Client) write(l *line) {
	for {
		select {
		case <-l.closed:
			return
		case <-l.waiting:
		}
		c.mu.Lock()
		out := l.out
		l.out = nil
		c.mu.Unlock()
		for _, m := range out {
			raw, err := json.Marshal(m)
			if err == nil {
				_ = l.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
				_, err = l.conn.Write(append(raw, '\n'))
			}
			if err != nil {
				_ = l.conn.Close()
				return
			}
		}
	}
}

// Tell hands an event over. Events arrive in their order; what is told while
// there is no connection is lost. It does not block.
func (c *Client) Tell(e supervisor.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.line != nil {
		c.send(c.line, e, nil)
	}
}

// Guard asks for a guest to be guarded, and blocks until it is: Accepted by a
// process that has written it down.
func (c *Client) Guard(ctx context.Context, g supervisor.Guard, monitor, cell string) error {
	answered := make(chan answer, 1)
	k := key{g.VM, g.Gen}
	c.mu.Lock()
	l := c.line
	if l == nil || l.guards[k] != nil {
		c.mu.Unlock()
		return errors.New("it is not responding")
	}
	l.guards[k] = answered
	c.send(l, g, func(m *message) { m.Monitor, m.Cell = monitor, cell })
	c.mu.Unlock()
	select {
	case a := <-answered:
		if !a.Accepted {
			return errors.New(a.Reason)
		}
		return nil
	case <-l.closed:
		return errors.New("the connection was lost")
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(l.guards, k)
		select {
		case a := <-answered: // it came in this moment
			if a.Accepted {
				c.send(l, supervisor.Release{VM: g.VM, Gen: g.Gen}, nil)
			}
		default:
		}
		return fmt.Errorf("it did not respond in time: %w", ctx.Err())
	}
}

// Status is what the supervisor says of itself; ok is false unless it has taken
// in all that it was told before the call.
func (c *Client) Status() (status supervisor.Status, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.line == nil || c.line.status == nil {
		return status, false
	}
	return *c.line.status, c.line.seen >= c.line.told
}

// Changed closes when Status may answer otherwise.
func (c *Client) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}
