package grpcd

import (
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/debvisor/debvisor/api"
)

// gate lets a bounded number of calls through at once.
type gate struct {
	name string
	max  int64
	open *atomic.Int64
}

func newGate(name string, limit int64) gate {
	return gate{name: name, max: limit, open: &atomic.Int64{}}
}

// enter returns how to leave again, or a refusal.
func (g gate) enter() (leave func(), err error) {
	if g.open.Add(1) > g.max {
		g.open.Add(-1)
		return nil, api.Errorf(api.CodeLimit, "this node has reached its limit of %d concurrent %s", g.max, g.name).
			Do("retry shortly, or use another node")
	}
	return func() { g.open.Add(-1) }, nil
}

// ration bounds the bytes that all answers together take.
type ration struct {
	max  int64
	used atomic.Int64
}

// take reports whether there were so many bytes left.
func (r *ration) take(n int64) bool {
	if r.used.Add(n) <= r.max {
		return true
	}
	r.used.Add(-n)
	return false
}

func (r *ration) give(n int64) { r.used.Add(-n) }

// nameless reports whether a request brings nothing that could prove who calls.
func nameless(r *http.Request) bool {
	return len(r.Header.Values("Authorization")) == 0 && (r.TLS == nil || len(r.TLS.PeerCertificates) == 0)
}

// checkCall refuses what no gRPC client sends. A page cannot send these calls
// unasked, since their content type makes the browser ask first; should one get
// through all the same, the headers that a page cannot leave out tell.
func checkCall(r *http.Request) error {
	if r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Sec-Fetch-Mode") != "" {
		return api.Errorf(api.CodeForbidden, "browsers may not call gRPC services").Do("use the HTTP API")
	}
	if len(r.Header) > MetadataMax {
		return api.Errorf(api.CodeInvalid, "the call has %d metadata keys", len(r.Header)).Allow("at most %d", MetadataMax)
	}
	return nil
}

// headerOf is what a request to the HTTP API gets of a call's metadata: what
// proves who calls, the request ID, the trace and the consent to a loss. Nothing else that the caller wrote
// counts, least of all what claims to be somebody. X-Forwarded-For is believed
// from the proxies that the cluster's config trusts, by the HTTP API.
func headerOf(values func(name string) []string) http.Header {
	h := http.Header{}
	names := []string{"Authorization", "Idempotency-Key", "Traceparent", "User-Agent", "X-Forwarded-For", api.HeaderAcceptDataLoss}
	for _, name := range names {
		for _, v := range values(name) {
			h.Add(name, v)
		}
	}
	return h
}

// admissionPath is a route that answers whoever has a good key.
const admissionPath = "/v1/version"

// admit asks the HTTP API whether the caller is known, for calls that no route
// answers. Strangers are counted there.
func (s *Server) admit(r *http.Request) error {
	in := (&http.Request{Method: http.MethodGet, URL: &url.URL{Scheme: "https", Path: admissionPath}, Proto: r.Proto, ProtoMajor: r.ProtoMajor,
		Header: headerOf(r.Header.Values), Body: http.NoBody, RemoteAddr: r.RemoteAddr, TLS: r.TLS}).WithContext(r.Context())
	a := &answer{header: http.Header{}, ration: s.answers}
	defer a.release()
	if a.serve(s.cfg.API, in); a.status >= http.StatusBadRequest {
		return problemOf(a)
	}
	return nil
}
