package httpd

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/debvisor/debvisor/api"
)

// gate lets a bounded number of requests through at once.
type gate struct {
	name string
	max  int64
	open *atomic.Int64

	tenants *counts // of the open requests whose callers are limited to a tenant
}

type counts struct {
	mu     sync.Mutex
	byName map[string]int64 // guarded by mu
}

func (c *counts) add(name string, n int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.byName[name] + n
	c.byName[name] = sum
	if sum == 0 {
		delete(c.byName, name)
	}
	return sum
}

func newGate(name string, limit int64) gate {
	return gate{name: name, max: limit, open: &atomic.Int64{}, tenants: &counts{byName: map[string]int64{}}}
}

// room bounds the bytes that the bodies of all requests take.
type room struct{ used atomic.Int64 }

// hold keeps room for n more bytes of the request's body until its end, or refuses
// with CodeLimit (429).
func (x *exchange) hold(n int64) error {
	if x.s.bodies.used.Add(n) > BodiesBytesMax {
		x.s.bodies.used.Add(-n)
		return &statusError{http.StatusTooManyRequests, api.Errorf(api.CodeLimit,
			"this node has reached its limit of %d MiB for requests in progress", BodiesBytesMax>>20).
			Do("retry shortly, or use another node")}
	}
	x.held += n
	return nil
}

// holdNoMoreThan gives back what the request holds beyond n bytes.
func (x *exchange) holdNoMoreThan(n int64) {
	x.s.bodies.used.Add(n - x.held)
	x.held = n
}

// arriving is a body that takes room as it arrives: one that is slow holds no more
// than it has sent.
type arriving struct {
	io.Reader
	x *exchange
}

// Read implements io.Reader.
func (a arriving) Read(p []byte) (int, error) {
	n, err := a.Reader.Read(p)
	if full := a.x.hold(2 * int64(n)); full != nil { // what it is read into grows ahead of it
		return 0, full
	}
	return n, err
}

// weigh bounds from above what valid JSON takes once it is decoded, in bytes: of
// "{}" an interface is made, and of "," an entry of a list.
func weigh(raw []byte) int64 {
	const part, value = 512, 64
	parts, values := sizeOfJSON(raw)
	return int64(parts)*part + int64(values)*value
}

// holdObject keeps room for an object that is about to be decoded.
func (x *exchange) holdObject(raw []byte) error {
	weight := weigh(raw)
	if weight > BodyWeightMax {
		return withStatus(http.StatusRequestEntityTooLarge, api.Errorf(api.CodeLimit, "the object has too many fields and values").
			Allow("at most %d MiB when decoded", BodyWeightMax>>20))
	}
	return x.hold(weight)
}

// enter returns how to leave again, or a refusal with CodeLimit (429).
func (g gate) enter() (leave func(), err error) {
	if g.open.Add(1) > g.max {
		g.open.Add(-1)
		return nil, &statusError{http.StatusTooManyRequests, api.Errorf(api.CodeLimit, "this node has reached its limit of %d concurrent %s",
			g.max, g.name).
			Do("retry shortly, or use another node")}
	}
	return func() { g.open.Add(-1) }, nil
}
