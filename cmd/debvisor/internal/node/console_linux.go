package node

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/plugins"
)

const (
	guestAnswerWait = 30 * time.Second // for a picture, or lines of a log, of another node
	LogAnswerBytes  = 8 << 20          // of such lines, encoded
)

// consoleRequest is the argument of the tunnel service "console".
type consoleRequest struct {
	VM     string `json:"vm"`            // ID
	Kind   string `json:"kind,omitzero"` // api.ConsoleSerial when left out
	Replay bool   `json:"replay,omitzero"`
}

// logRequest is the argument of the tunnel service "console-log".
type logRequest struct {
	VM string `json:"vm"` // ID
	api.LogQuery
}

// consoles reaches guests here, or through a tunnel on the node that runs
// them.
type consoles struct{ n *node }

// Open implements httpd.Consoles.
func (c consoles) Open(ctx context.Context, vm *api.VM, instance *api.Instance, o httpd.ConsoleOptions) (io.ReadWriteCloser, error) {
	if err := c.n.checkConsole(o.Kind); err != nil {
		return nil, err
	}
	in := consoleRequest{VM: vm.ID, Kind: o.Kind, Replay: o.Replay}
	if instance.Owner == c.n.server.Self().Name {
		return c.n.openConsole(ctx, in)
	}
	return c.n.tunnels.Dial(ctx, instance.Owner, tunnelConsole, in)
}

// Screenshot implements httpd.Consoles.
func (c consoles) Screenshot(ctx context.Context, vm *api.VM, instance *api.Instance) ([]byte, error) {
	if err := c.n.checkConsole(api.ConsoleVNC); err != nil {
		return nil, err
	}
	if instance.Owner == c.n.server.Self().Name {
		return c.n.agent.Screenshot(ctx, vm.ID)
	}
	conn, err := c.n.tunnels.Dial(ctx, instance.Owner, tunnelScreen, vm.ID)
	if err != nil {
		return nil, err
	}
	pieces := tunnel.ReadPieces(ctx, conn)
	defer pieces.Close()
	picture, err := io.ReadAll(io.LimitReader(pieces, plugins.ScreenshotBytesMax+1))
	if err == nil && len(picture) > plugins.ScreenshotBytesMax {
		err = io.ErrShortBuffer
	}
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "cannot get the screenshot from node %s: %v", instance.Owner, err).Do("retry")
	}
	return picture, nil
}

// Log implements httpd.Consoles.
func (c consoles) Log(ctx context.Context, vm *api.VM, instance *api.Instance, q api.LogQuery) (*api.ConsoleLog, error) {
	if instance.Owner == c.n.server.Self().Name {
		return c.n.agent.ConsoleLog(ctx, vm.ID, q)
	}
	log := &api.ConsoleLog{}
	err := c.n.tunnels.Ask(ctx, instance.Owner, tunnelLog, logRequest{vm.ID, q}, LogAnswerBytes, log)
	return log, err
}

// reply serves an answer of Tunnels.Ask.
func (n *node) reply(answer any) func(context.Context, net.Conn) {
	return func(_ context.Context, conn net.Conn) {
		_ = conn.SetWriteDeadline(time.Now().Add(guestAnswerWait))
		if err := tunnel.WriteJSONLine(conn, answer); err != nil {
			n.logger.Debug("cannot send response", "remote", conn.RemoteAddr(), "error", err)
		}
	}
}

func (n *node) openConsole(ctx context.Context, in consoleRequest) (io.ReadWriteCloser, error) {
	if err := n.checkConsole(in.Kind); err != nil {
		return nil, err
	}
	switch in.Kind {
	case "", api.ConsoleSerial:
		return n.agent.Console(ctx, in.VM, in.Replay)
	case api.ConsoleVNC:
		return n.agent.Display(ctx, in.VM)
	}
	return nil, api.Invalid("kind", "invalid value %.64q", in.Kind).Allow("%s, %s", api.ConsoleSerial, api.ConsoleVNC)
}

// serveConsole is the tunnel service that opens a console for another node.
func (n *node) serveConsole(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var in consoleRequest
	if err := json.Unmarshal(argument, &in); err != nil {
		return nil, api.Invalid("argument", "is not a valid console request")
	}
	console, err := n.openConsole(ctx, in)
	if err != nil {
		return nil, err
	}
	return func(_ context.Context, conn net.Conn) { tunnel.CopyBoth(conn, console) }, nil
}

// serveScreenshot is the tunnel service that sends a picture to another node.
func (n *node) serveScreenshot(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var id string
	if err := json.Unmarshal(argument, &id); err != nil {
		return nil, api.Invalid("argument", "is not a valid VM ID")
	}
	if err := n.checkConsole(api.ConsoleVNC); err != nil {
		return nil, err
	}
	picture, err := n.agent.Screenshot(ctx, id)
	if err != nil {
		return nil, err
	}
	return func(_ context.Context, conn net.Conn) {
		if err := tunnel.SendPieces(conn, bytes.NewReader(picture)); err != nil {
			n.logger.Debug("cannot send screenshot", "vm", id, "error", err)
		}
	}, nil
}

// serveLog is the tunnel service that searches a log for another node.
func (n *node) serveLog(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var in logRequest
	if err := json.Unmarshal(argument, &in); err != nil {
		return nil, api.Invalid("argument", "is not a valid log request")
	}
	log, err := n.agent.ConsoleLog(ctx, in.VM, in.LogQuery)
	if err != nil {
		return nil, err
	}
	return n.reply(log), nil
}

// redeemTicket shows a ticket to the node that issued it.
func (n *node) redeemTicket(ctx context.Context, node string, claim httpd.TicketClaim) (httpd.TicketGrant, error) {
	var grant httpd.TicketGrant
	err := n.tunnels.Ask(ctx, node, tunnelTicket, claim, tunnel.HeaderMax, &grant)
	return grant, err
}

// serveTicket is the tunnel service that uses a ticket of this node up.
func (n *node) serveTicket(_ context.Context, peerID string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var claim httpd.TicketClaim
	if err := json.Unmarshal(argument, &claim); err != nil {
		return nil, api.Invalid("argument", "is not a valid ticket")
	}
	grant, err := n.api.RedeemTicket(claim, n.server.Member(peerID).Voter)
	if err != nil {
		return nil, err
	}
	return n.reply(grant), nil
}
