// Package vnc shows the display of a VM to a user of the command line: View draws it in a terminal, and Proxy
// connects local VNC viewers to it.
package vnc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/debvisor/debvisor/api"
)

const viewersMax = 8 // VNC viewers of one command at once

// Proxy joins viewers with a display.
type Proxy struct {
	Open     func() (io.ReadWriteCloser, error)
	Password string // that a viewer must know; empty: none is asked for
	Notef    func(string, ...any)

	mu    sync.Mutex // guards wrong
	wrong int        // passwords
}

// passwordTries ends the proxy: the password is short, because VNC's are.
const passwordTries = 5

var errPasswordTries = errors.New("too many wrong passwords; another user on this host may be guessing; restart with --listen unix:PATH")

// Serve accepts viewers until ctx ends or too many passwords were wrong, and waits for the last one.
func (p *Proxy) Serve(ctx context.Context, listener net.Listener) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(ctx, func() { _ = listener.Close() })
	defer stop()
	slots := make(chan struct{}, viewersMax)
	var viewers sync.WaitGroup
	defer viewers.Wait()
	for {
		conn, err := listener.Accept()
		if err != nil {
			if errors.Is(context.Cause(ctx), errPasswordTries) {
				return api.Errorf(api.CodeForbidden, "%v", errPasswordTries)
			}
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("wait for viewers: %w", err)
		}
		select {
		case slots <- struct{}{}:
		default:
			_ = conn.Close()
			continue
		}
		viewers.Go(func() {
			defer func() { <-slots }()
			if err := p.join(ctx, conn); errors.Is(err, errWrongPassword) {
				p.mu.Lock()
				defer p.mu.Unlock()
				if p.wrong++; p.wrong >= passwordTries {
					cancel(errPasswordTries)
				}
			} else if err != nil && ctx.Err() == nil {
				p.Notef("viewer: %v", err)
			}
		})
	}
}
