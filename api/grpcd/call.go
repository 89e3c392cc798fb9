package grpcd

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/debvisor/debvisor/api"
)

// indexHeader tells the index of the state that was read, or that a change led to.
const indexHeader = "X-Debvisor-Index"

// passedOn are headers of the HTTP API's answer that become metadata of a call's.
func passedOn() []string {
	return []string{"X-Request-Id", "X-Trace-Id", indexHeader, "X-Debvisor-Key-Expires", "Retry-After"}
}

// ask answers a call by the route of its method.
func ask[O proto.Message](ctx context.Context, s *Server, in proto.Message, out O) (O, error) {
	_, err := s.ask(ctx, in, out, nil)
	return out, err
}

// ask puts the answer of the method's route into out, and tells the index of the
// state. more is added to the query.
func (s *Server) ask(ctx context.Context, in, out proto.Message, more url.Values) (index uint64, err error) {
	c := callOf(ctx)
	t, err := c.method.target(in)
	if err != nil { // strangers learn nothing of it
		known := *c.method
		known.verb = http.MethodGet
		a, refusal := s.request(ctx, &call{method: &known}, &target{path: admissionPath})
		if refusal != nil {
			return 0, refusal
		}
		a.release()
		return 0, err
	}
	for name, values := range more {
		t.query[name] = values
	}
	a, err := s.request(ctx, c, t)
	if err != nil {
		return 0, err
	}
	defer a.release()
	index, _ = strconv.ParseUint(a.header.Get(indexHeader), 10, 64)
	if a.status == http.StatusNoContent {
		return index, nil
	}
	return index, c.method.decode(a.body.Bytes(), t.plan, out)
}

// request sends a request to the HTTP API, in the name of whoever calls. An answer
// that it returns is to be released.
func (s *Server) request(ctx context.Context, c *call, t *target) (_ *answer, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	r := (&http.Request{
		Method: c.method.verb, URL: &url.URL{Scheme: "https", Path: t.path, RawQuery: t.query.Encode()}, Proto: "HTTP/2.0", ProtoMajor: 2,
		Header: headerOf(md.Get), Body: http.NoBody,
	}).WithContext(ctx)
	if t.body != nil {
		r.Body, r.ContentLength = readBody(t.body), int64(len(t.body))
		r.Header.Set("Content-Type", "application/json")
	}
	if t.ifMatch != "" {
		r.Header.Set("If-Match", t.ifMatch)
	}
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			state := info.State
			r.TLS = &state
		}
	}
	a := &answer{header: http.Header{}, ration: s.answers}
	defer func() {
		if err != nil {
			a.release()
		}
	}()
	a.serve(s.cfg.API, r)
	c.note(ctx, a)
	switch {
	case a.crowded:
		return nil, api.Errorf(api.CodeLimit, "this node has reached its limit of %d bytes for responses in progress", s.answers.max).
			Do("retry shortly, or use another node")
	case a.over:
		return nil, api.Errorf(api.CodeLimit, "the response is larger than %d bytes", AnswerBytesMax).
			Do("request fewer objects with limit, or use the HTTP API")
	case a.status >= http.StatusBadRequest || a.status == 0:
		if ctx.Err() != nil && !c.method.change {
			return nil, context.Cause(ctx)
		}
		return nil, problemOf(a)
	}
	c.asked.Store(true)
	return a, nil
}

// note passes the headers of an answer on, once.
func (c *call) note(ctx context.Context, a *answer) {
	if id := a.header.Get("X-Request-Id"); id != "" {
		c.setID(id)
	}
	md := metadata.MD{}
	for _, name := range passedOn() {
		if v := a.header.Values(name); len(v) > 0 {
			md.Set(name, v...)
		}
	}
	_ = grpc.SetHeader(ctx, md) // a stream that has begun has sent them
}

// answer keeps what the HTTP API answers.
type answer struct {
	header http.Header
	status int // 0: nothing yet
	body   bytes.Buffer
	over   bool // it was longer than AnswerBytesMax

	ration  *ration
	taken   int64 // of it
	crowded bool  // there was no more
}

// release gives the room back that the answer takes.
func (a *answer) release() {
	a.ration.give(a.taken)
	a.taken, a.body = 0, bytes.Buffer{}
}

var errAnswerTooLong = errors.New("the response is too large")

// serve lets the API answer. A handler that gives up in the middle of its answer
// leaves one that is no success.
func (a *answer) serve(h http.Handler, r *http.Request) {
	defer func() {
		switch caught := recover(); caught {
		case nil:
		case http.ErrAbortHandler: //nolint:errorlint // panics compare by identity
			a.status = http.StatusInternalServerError
			a.body.Reset()
		default:
			panic(caught)
		}
	}()
	h.ServeHTTP(a, r)
	if a.status == 0 {
		a.status = http.StatusOK
	}
}

// Header implements http.ResponseWriter.
func (a *answer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *answer) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

// Write implements http.ResponseWriter.
func (a *answer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if a.body.Len()+len(p) > AnswerBytesMax {
		a.over = true
		return 0, errAnswerTooLong
	}
	if !a.ration.take(int64(len(p))) {
		a.crowded = true
		return 0, errAnswerTooLong
	}
	a.taken += int64(len(p))
	return a.body.Write(p)
}

type body struct{ *bytes.Reader }

// Close implements io.Closer.
func (body) Close() error { return nil }

func readBody(raw []byte) body { return body{bytes.NewReader(raw)} }
