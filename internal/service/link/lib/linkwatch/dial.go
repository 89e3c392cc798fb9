package linkwatch

import (
	"context"
	"errors"
	"net"
)

// ErrSwitched ends a control connection whose link is no longer used. A new connection takes the other link.
var ErrSwitched = errors.New("the connection was closed to switch to the other cluster link")

type controlKey struct{}

// Control marks a dial whose connection is closed when its link is lost, because its user reconnects at no cost.
// Other connections, e.g. those of a migration, wait for their link to return.
func Control(ctx context.Context) context.Context { return context.WithValue(ctx, controlKey{}, true) }

// Address returns where to send a packet for a node with this primary address.
func (m *Monitor) Address(id, primary string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.routes[id]; r != nil {
		return r.address(r.active, primary)
	}
	return primary
}

func (r *route) address(link Link, primary string) string {
	if link == Primary {
		return primary
	}
	return r.Addresses[Fallback]
}

// Dial connects to a node through the active link. If that fails or is lost meanwhile, it tries the other one.
func (m *Monitor) Dial(ctx context.Context, id, primary string) (net.Conn, error) {
	m.mu.Lock()
	r := m.routeTo(id)
	link := r.active
	address := r.address(link, primary)
	usable := r.paths[link].usable
	m.mu.Unlock()
	conn, err := m.dial(ctx, usable, address)
	if err == nil || ctx.Err() != nil {
		return conn, err
	}

	m.mu.Lock()
	other := r.paths[link.other()]
	address = r.address(link.other(), primary)
	m.mu.Unlock()
	if address == "" || other.lost() {
		return nil, err
	}
	return m.dial(ctx, other.usable, address)
}

func (m *Monitor) dial(ctx, usable context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(usable, cancel)
	defer stop()
	conn, err := m.config.Dial(ctx, address)
	if err != nil || ctx.Value(controlKey{}) == nil {
		return conn, err
	}
	return &controlConn{Conn: conn, usable: usable, stop: context.AfterFunc(usable, func() { abort(conn) })}, nil
}

// abort also discards unsent data, which would otherwise arrive when the link returns.
func abort(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // late messages are harmless
	}
	_ = conn.Close()
}

type controlConn struct {
	net.Conn
	usable context.Context
	stop   func() bool
}

func (c *controlConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, c.explain(err)
}

func (c *controlConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, c.explain(err)
}

func (c *controlConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

func (c *controlConn) explain(err error) error {
	if err != nil && c.usable.Err() != nil {
		return ErrSwitched
	}
	return err
}
