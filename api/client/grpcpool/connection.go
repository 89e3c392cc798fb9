package grpcpool

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// connection is one connection, with what is known of its node.
type connection struct {
	address string
	conn    *grpc.ClientConn
	breaker breaker

	mu      sync.Mutex // guards below
	healthy bool       // as it last said; until then it is believed to be
	reason  string
}

// watch asks the node for its health until ctx ends.
func (c *connection) watch(ctx context.Context) {
	for {
		pause := HealthInterval
		if !c.ask(ctx) {
			pause = healthRetry
		}
		select {
		case <-time.After(pause + rand.N(pause/4)): // #nosec G404 -- spreads those who wait, guards nothing
		case <-ctx.Done():
			return
		}
	}
}

// ask notes whether the node serves. A node that answers again closes no
// breaker: that is for calls to do.
func (c *connection) ask(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	got, err := healthv1.NewHealthClient(c.conn).Check(ctx, &healthv1.HealthCheckRequest{})
	reason := ""
	switch {
	case err != nil:
		reason = status.Convert(err).Message()
	case got.GetStatus() != healthv1.HealthCheckResponse_SERVING:
		reason = "the node is not ready"
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.healthy, c.reason = reason == "", reason
	return c.healthy
}

func (c *connection) well() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.healthy
}

func (c *connection) state() Connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Connection{Address: c.address, Healthy: c.healthy, Open: c.breaker.open(), Reason: c.reason}
}

// pick chooses a connection: the next one that is well and was not tried yet;
// failing that one that was, and failing that any whose breaker admits a call.
// nil: there is none.
func (p *Pool) pick(tried map[*connection]bool) *connection {
	now, first := time.Now(), p.next.Add(1)
	for _, accept := range []func(c *connection) bool{
		func(c *connection) bool { return c.well() && !tried[c] },
		func(c *connection) bool { return c.well() },
		func(c *connection) bool { return !tried[c] },
		func(*connection) bool { return true },
	} {
		for i := range p.conns {
			c := p.conns[(int(first%uint64(len(p.conns)))+i)%len(p.conns)]
			if accept(c) && c.breaker.admits(now) {
				return c
			}
		}
	}
	return nil
}
