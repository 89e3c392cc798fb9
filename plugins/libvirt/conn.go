package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/starttime"
	"github.com/debvisor/debvisor/plugins"
)

// Limits of a connection.
const (
	dialTimeout = 15 * time.Second // to connect and open; a fresh daemon probes QEMU first
	callTimeout = 60 * time.Second // of one call; a daemon that takes longer hangs and is dropped
	callsMax    = 5                // at once; libvirtd's default max_client_requests
)

// conn is one connection to the daemon. It is never reused once it broke.
type conn struct {
	netns func() (string, error) // NetNS, asked once
	api   *libvirt.Libvirt
	raw   *watchedConn
	calls chan struct{} // one token per running call

	patience time.Duration // with a call; 0: callTimeout

	qemuUser atomic.Pointer[[2]int] // its UID and GID, which change only with a restart of the daemon; nil: unknown

	dirsClosed atomic.Bool // see closeGuestDirs
}

// sharedConn is a connection that many callers use and that is dialed again when it breaks.
// Hypervisor.mu guards it.
type sharedConn struct {
	conn    *conn
	dialed  chan struct{} // closed when a dial that is under way ends; nil: none is
	timeout time.Duration // of one call; 0: callTimeout
}

// watchedConn tells when its connection is gone. The library learns it too,
// but only tells those that were connected already.
type watchedConn struct {
	net.Conn
	once sync.Once
	dead chan struct{}
}

func (w *watchedConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if err != nil {
		w.once.Do(func() { close(w.dead) })
	}
	return n, err
}

func (w *watchedConn) Close() error {
	w.once.Do(func() { close(w.dead) })
	return w.Conn.Close()
}

// Dial hands the connection to the library, once.
func (w *watchedConn) Dial() (net.Conn, error) { return w, nil }

// dial connects to the daemon behind socket and opens its QEMU driver.
func dial(ctx context.Context, socket string) (*conn, error) {
	return dialWith(ctx, socket, libvirt.QEMUSystem, unwrapped)
}

func unwrapped(plain net.Conn) net.Conn { return plain }

// dialOwn opens a connection to this node's driver that the caller does not share.
func (h *Hypervisor) dialOwn(ctx context.Context) (*conn, error) {
	return h.dialOwnWith(ctx, unwrapped)
}

// callStart is conn.call for the start of a guest. It has a connection of its own, because a large guest takes minutes.
func (h *Hypervisor) callStart(ctx context.Context, spec plugins.DomainSpec, start func(*libvirt.Libvirt) error) error {
	c, err := h.dialOwn(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	c.patience += starttime.Limit(spec)
	began := time.Now()
	err = c.call(ctx, start)
	if err != nil && time.Since(began) >= c.patience {
		return api.Errorf(api.CodeUnavailable, "libvirt has not finished the start after %s", api.TimeSpan(c.patience)).
			Do("check the node's free memory and storage, and: journalctl -u libvirtd")
	}
	return err
}

func (h *Hypervisor) dialOwnWith(ctx context.Context, wrap func(net.Conn) net.Conn) (*conn, error) {
	if h.isXen() {
		return dialXen(ctx, h.config.Socket, wrap)
	}
	return dialWith(ctx, h.config.Socket, libvirt.QEMUSystem, wrap)
}

// dialWith lets the caller see what goes over the connection.
func dialWith(ctx context.Context, socket string, uri libvirt.ConnectURI, wrap func(net.Conn) net.Conn) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	plain, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, unreachable(socket, err)
	}
	raw := &watchedConn{Conn: wrap(plain), dead: make(chan struct{})}
	c := &conn{netns: sync.OnceValues(func() (string, error) { return NetNS(socket) }), api: libvirt.NewWithDialer(raw), raw: raw, calls: make(chan struct{}, callsMax)}
	// The library knows no context: closing the connection ends its wait.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	err = c.api.ConnectToURI(uri)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		return nil, unreachable(socket, err)
	}
	return c, nil
}

func unreachable(socket string, err error) error {
	e := api.Errorf(api.CodeUnavailable, "libvirt is unreachable at %s: %v", socket, err)
	switch {
	case errors.Is(err, syscall.ENOENT):
		return e.Do("install and start libvirt: apt install libvirt-daemon-system qemu-system-x86; systemctl start libvirtd")
	case errors.Is(err, syscall.ECONNREFUSED):
		return e.Do("start libvirt: systemctl start libvirtd")
	case errors.Is(err, syscall.EACCES):
		return e.Do("run the agent as root, or as a member of the libvirt group")
	}
	return e.Do("check: systemctl status libvirtd; journalctl -u libvirtd")
}

func (c *conn) alive() bool {
	select {
	case <-c.raw.dead:
		return false
	default:
		return true
	}
}

// close ends the connection at once; calls that wait return an error.
func (c *conn) close() { _ = c.raw.Close() }

// retire closes the connection once every call on it has been answered: a
// daemon whose client leaves while a stream is being opened for it may crash.
func (c *conn) retire() {
	go func() {
		defer c.close()
		for range callsMax {
			select {
			case c.calls <- struct{}{}:
			case <-c.raw.dead: // the patience with a call is over, too
				return
			}
		}
	}()
}

// call runs fn, which makes one call of the library. It returns early when ctx
// ends; the call then ends by itself, or with the connection.
func (c *conn) call(ctx context.Context, fn func(*libvirt.Libvirt) error) error {
	select {
	case c.calls <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-c.raw.dead:
		return lost(nil)
	}
	done := make(chan error, 1)
	hung := time.AfterFunc(cmp.Or(c.patience, callTimeout), c.close)
	go func() {
		defer func() { hung.Stop(); <-c.calls }()
		done <- fn(c.api)
	}()
	select {
	case err := <-done:
		return translate(err)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func lost(err error) error {
	text := "lost the connection to libvirt"
	if err != nil {
		text = fmt.Sprintf("%s: %v", text, err)
	}
	return api.Errorf(api.CodeUnavailable, "%s", text).Do("the agent reconnects automatically; check: systemctl status libvirtd")
}

// translate turns what the library returns into an error of the API.
func translate(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[libvirt.Error](err); ok {
		switch libvirt.ErrorNumber(e.Code) {
		case libvirt.ErrNoDomain:
			return api.Errorf(api.CodeNotFound, "no such domain")
		case libvirt.ErrDomExist:
			return api.Errorf(api.CodeConflict, "libvirt: %s", e.Message)
		case libvirt.ErrOperationInvalid:
			return api.Errorf(api.CodeConflict, "libvirt: %s", e.Message)
		}
		return api.Errorf(api.CodeUnavailable, "libvirt: %s", e.Message)
	}
	if _, ok := errors.AsType[*api.Error](err); ok {
		return err
	}
	return lost(err)
}
