package httpd

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// consoleBytesMax is the longest message of a console's client.
const consoleBytesMax = 64 << 10

// displayProtocol is the subprotocol that VNC viewers in browsers ask for.
const displayProtocol = "binary"

type consoleInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
	Replay bool   `query:"replay" doc:"replay the guest's earlier output first"`
	Ticket string `query:"ticket" maxLength:"192" doc:"console ticket, instead of a key; prefer the subprotocol debvisor.ticket.TICKET"`
}

type displayInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
	Ticket string `query:"ticket" maxLength:"192" doc:"console ticket, instead of a key; prefer the subprotocol debvisor.ticket.TICKET"`
}

// placedVM finds a VM that has a host.
func (x *exchange) placedVM(name string) (*api.VM, *api.Instance, error) {
	view, vm, err := x.freshVM(name)
	if err != nil {
		return nil, nil, err
	}
	key := api.Key(x.tenant, name)
	if x.ticketVM != "" && vm.ID != x.ticketVM {
		return nil, nil, foreignTicket() // another VM has this name now
	}
	instance := fsm.Instances.Get(view, vm.ID)
	if instance == nil || instance.Owner == "" {
		return nil, nil, api.Errorf(api.CodeConflict, "has no console, because it is not placed on a node").On(api.KindVM, key).
			Do("[[see why: %s]]", cmdline.New("why vm/%s", name))
	}
	return vm, instance, nil
}

// console joins a WebSocket and the guest's serial console.
func (x *exchange) console(in *consoleInput) error {
	return x.openConsole(in.Name, ConsoleOptions{Kind: api.ConsoleSerial, Replay: in.Replay}, streamProtocol)
}

// display joins a WebSocket and the guest's display.
func (x *exchange) display(in *displayInput) error {
	return x.openConsole(in.Name, ConsoleOptions{Kind: api.ConsoleVNC}, displayProtocol, streamProtocol)
}

func (r serviceRequest) OpenConsole(vm, kind string) error {
	return r.x.openConsole(vm, ConsoleOptions{Kind: kind}, displayProtocol, streamProtocol)
}

// openConsole joins both until either ends, the VM moves, the key or the right is
// taken away, or the node shuts down.
func (x *exchange) openConsole(name string, o ConsoleOptions, protocols ...string) error {
	if !upgrade(x.r) {
		return withStatus(http.StatusUpgradeRequired, api.Errorf(api.CodeInvalid, "this route requires a WebSocket").
			Do("[[use: %s]]", cmdline.New("vm console NAME")))
	}
	if err := x.checkOrigin(); err != nil {
		return err
	}
	vm, instance, err := x.placedVM(name)
	if err != nil {
		return err
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.streams)
	if err != nil {
		return err
	}
	defer leave()
	// The request's context does not outlive the upgrade.
	ctx, cancel := context.WithCancel(context.WithoutCancel(x.ctx()))
	defer cancel()
	guest, err := x.s.cfg.Consoles.Open(ctx, vm, instance, o)
	if err != nil {
		return err
	}
	defer func() { _ = guest.Close() }()
	if err := x.saysWhy(); err != nil {
		return err
	}
	conn, err := x.accept(protocols...)
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	conn.SetReadLimit(consoleBytesMax)
	x.pump(ctx, conn, guest, instance)
	return nil
}

func (x *exchange) accept(protocols ...string) (*websocket.Conn, error) {
	return websocket.Accept(x.w, x.r, &websocket.AcceptOptions{
		Subprotocols:       protocols,
		InsecureSkipVerify: true, // checkOrigin has looked, more strictly
	})
}

// pump copies both ways until one side ends, or the console must.
func (x *exchange) pump(ctx context.Context, conn *websocket.Conn, guest io.ReadWriteCloser, instance *api.Instance) {
	ctx, cancel := context.WithCancel(ctx)
	ended, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		defer stop()
		toGuest(ctx, guest, conn)
	})
	group.Go(func() {
		defer stop()
		fromGuest(ctx, conn, guest)
	})
	status, reason := x.untilCut(ended, instance)
	_ = guest.Close()
	_ = conn.Close(status, reason)
	cancel()
	group.Wait()
}

func toGuest(ctx context.Context, guest io.Writer, conn *websocket.Conn) {
	for {
		_, data, err := conn.Read(ctx)
		if err != nil {
			return
		}
		if _, err := guest.Write(data); err != nil {
			return
		}
	}
}

func fromGuest(ctx context.Context, conn *websocket.Conn, guest io.Reader) {
	buf := make([]byte, 32<<10)
	for {
		n, err := guest.Read(buf)
		if n > 0 && sendBytes(ctx, conn, buf[:n]) != nil || err != nil {
			return
		}
	}
}

func sendBytes(ctx context.Context, conn *websocket.Conn, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, WriteIdleMax)
	defer cancel()
	return conn.Write(ctx, websocket.MessageBinary, data)
}

// untilCut blocks until one side of the console has ended, or the VM has
// another owner, or the key or the right is taken away, or the node shuts down. It
// says how to close the WebSocket.
func (x *exchange) untilCut(ended context.Context, instance *api.Instance) (websocket.StatusCode, string) {
	check := time.NewTicker(rightsCheckInterval)
	defer check.Stop()
	for {
		over := ended.Err() != nil
		if over {
			_ = x.s.catchUp(context.WithoutCancel(x.ctx())) // the end of a guest that moved may be heard before the move; else what is here has to do
		}
		view := x.s.cfg.Cluster.State().Read()
		now := fsm.Instances.Get(view, instance.Name)
		err := x.stillMay(view)
		if err != nil {
			x.noteRefused(err)
		}
		switch {
		case api.CodeOf(err) == api.CodeUnauthenticated:
			return websocket.StatusPolicyViolation, "the key was revoked or has expired"
		case err != nil:
			return websocket.StatusPolicyViolation, "the permission for this console was revoked"
		case now != nil && now.Owner != "" && now.Owner != instance.Owner:
			return api.ConsoleMoved, "the VM moved to node " + now.Owner
		case over:
			return websocket.StatusNormalClosure, "the console was closed"
		}
		select {
		case <-ended.Done():
		case <-fsm.Instances.WatchKey(view, instance.Name):
		case <-x.keyWatch(view):
		case <-check.C:
		case <-x.s.cfg.Shutdown:
			return websocket.StatusGoingAway, "this node is shutting down"
		}
	}
}
