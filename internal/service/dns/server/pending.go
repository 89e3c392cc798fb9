package server

import (
	"bytes"
	"context"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// Limits of requests that wait for another system, such as updates. Further ones get SERVFAIL.
const (
	PendingMax     = 256
	ZonePendingMax = 64
	PendingTimeout = 15 * time.Second
)

// Work returns a whole response, or nil for SERVFAIL. It occupies no worker, and may block until ctx ends.
type Work func(ctx context.Context) []byte

// Answer is the argument of Config.Intercept, and is valid only during that call.
type Answer struct {
	Domain   string // of the zone
	Request  *wire.Request
	Response *wire.Writer // still without its response code and OPT record
	BytesMax int          // that the client accepts
}

// pending holds one slot of the server and one of its zone, until complete releases them.
type pending struct {
	work      Work
	usage     *usage
	transport transport
	failure   []byte // the SERVFAIL response
}

func (h *handler) postpone(z *served, work Work) outcome {
	if !z.pending.acquire(ZonePendingMax) {
		return h.fail(z, dns.RcodeServerFailure)
	}
	if !h.server.pending.acquire(PendingMax) {
		z.pending.release()
		return h.fail(z, dns.RcodeServerFailure)
	}
	h.start()
	failure := bytes.Clone(h.finish(dns.RcodeServerFailure))
	return outcome{pending: &pending{work: work, usage: z.usage, transport: h.transport, failure: failure}}
}

func (s *Server) complete(p *pending) []byte {
	defer s.pending.release()
	defer p.usage.pending.release()
	response := s.run(p.work)
	if len(response) < wire.HeaderBytes {
		response = p.failure
	}
	p.usage.counters[p.transport][response[3]&0xf].Add(1)
	return response
}

func (s *Server) run(work Work) []byte {
	defer s.recoverPanic()
	ctx, cancel := context.WithTimeout(s.ctx, PendingTimeout)
	defer cancel()
	return work(ctx)
}
