package mcpserver

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// drainTimeout is how long the requests that are under way get after the input has ended.
const drainTimeout = 30 * time.Second

// transport answers the requests that it has read before it reports the end of the input. The SDK alone drops them, so that a
// script that pipes requests into the command would get no output.
type transport struct {
	mcp.Connection
	streams  mcp.IOTransport
	pending  sync.Map // IDs of requests
	answered chan struct{}
}

func newTransport(in io.Reader, out io.Writer) *transport {
	return &transport{streams: mcp.IOTransport{Reader: io.NopCloser(in), Writer: nopCloser{out}}, answered: make(chan struct{}, 1)}
}

// Connect implements mcp.Transport.
func (t *transport) Connect(ctx context.Context) (_ mcp.Connection, err error) {
	t.Connection, err = t.streams.Connect(ctx)
	return t, err
}

// Read implements mcp.Connection.
func (t *transport) Read(ctx context.Context) (jsonrpc.Message, error) {
	message, err := t.Connection.Read(ctx)
	if err != nil {
		t.drain(ctx)
		return nil, err
	}
	if request, ok := message.(*jsonrpc.Request); ok && request.IsCall() && request.Method != "subscriptions/listen" { // that never ends
		t.pending.Store(request.ID, true)
	}
	return message, nil
}

// Write implements mcp.Connection.
func (t *transport) Write(ctx context.Context, message jsonrpc.Message) error {
	err := t.Connection.Write(ctx, message)
	if response, ok := message.(*jsonrpc.Response); ok {
		t.pending.Delete(response.ID)
		select {
		case t.answered <- struct{}{}:
		default:
		}
	}
	return err
}

func (t *transport) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for t.busy() && ctx.Err() == nil {
		select {
		case <-t.answered:
		case <-ctx.Done():
		}
	}
}

func (t *transport) busy() bool {
	for range t.pending.Range {
		return true
	}
	return false
}

type nopCloser struct{ io.Writer }

// Close implements io.Closer.
func (nopCloser) Close() error { return nil }
