package client

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
)

// lastKnown lets reads fall back to the state of a node without a leader.
type lastKnown struct {
	report func(time.Time)
	used   atomic.Bool // a node has answered from such a state
}

// WithLastKnown returns a client whose reads of objects accept the last known state of a node without a leader, once no address
// has given the current one or half of the timeout has passed. report receives the time of that state for each such answer, even
// an error, and may be called concurrently. From then on, no read is retried, so use the client for one short job. The two clients
// share their connections.
func (c *Client) WithLastKnown(report func(time.Time)) *Client {
	fallback := &Client{cfg: c.cfg, addresses: c.addresses, http: c.http, upgrade: c.upgrade, lastKnown: &lastKnown{report: report}}
	fallback.last.Store(c.last.Load())
	return fallback
}

// inUse may be called on nil, as may the methods below.
func (l *lastKnown) inUse() bool { return l != nil && l.used.Load() }

// offer marks a read as one that accepts the last known state.
func (l *lastKnown) offer(call *call, lastResort bool) {
	if l != nil && call.method == http.MethodGet && (lastResort || l.inUse()) {
		call.header.Set(api.HeaderLastKnown, "true")
		call.query.Del("min_index") // which only a node with a leader accepts
	}
}

func (l *lastKnown) note(resp *http.Response) {
	at, err := time.Parse(time.RFC3339, resp.Header.Get(api.HeaderLastKnown))
	if l != nil && err == nil {
		l.used.Store(true)
		l.report(at)
	}
}
