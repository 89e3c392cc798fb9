package server

import (
	"bytes"
	"context"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// Request is a request with a valid TSIG signature.
type Request struct {
	Key        string    // name of the key
	MAC        []byte    // the same in a replay of the request
	ValidUntil time.Time // later, Authenticate refuses a replay

	exchange exchange
}

// Authenticate verifies the signature of a message against the keys of its zone. It returns either the request, which refers to
// message, or the response that refuses it. Both are nil for a message that must not be answered.
func Authenticate(message []byte, keys []Key, now time.Time) (request *Request, refusal []byte) {
	if !wire.IsRequest(message) {
		return nil, nil
	}
	request = &Request{}
	e := &request.exchange
	e.now = now
	if !e.request.Parse(message) {
		return nil, request.Respond(dns.RcodeFormatError)
	}
	if !e.request.Signed() {
		return nil, request.Respond(dns.RcodeRefused)
	}
	var rcode int
	e.signer, rcode = newKeyring(keys).verify(&e.request, now)
	if rcode != dns.RcodeSuccess {
		return nil, request.Respond(rcode)
	}
	sent := &e.request.TSIG
	request.Key = e.signer.key.Name
	request.MAC = sent.MAC
	request.ValidUntil = time.Unix(sent.Time+int64(min(sent.Fudge, fudgeMax))+1, 0)
	return request, nil
}

// Respond returns a signed response without records. It may be called repeatedly, but not concurrently.
func (r *Request) Respond(rcode int) []byte {
	e := &r.exchange
	if e.signer != nil {
		e.signer.record.MAC = e.request.TSIG.MAC
		e.signer.continued = false
	}
	e.start()
	return bytes.Clone(e.finish(rcode))
}

func (h *handler) admitUpdate(z *served) outcome {
	update := h.server.config.Update
	if h.request.Type != dns.TypeSOA {
		return h.fail(z, dns.RcodeFormatError)
	}
	if !h.request.Signed() || update == nil {
		return h.fail(z, dns.RcodeRefused)
	}
	message := bytes.Clone(h.request.Message)
	client := h.client
	return h.postpone(z, func(ctx context.Context) []byte { return update(ctx, message, client) })
}
