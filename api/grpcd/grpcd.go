// Package grpcd serves the public gRPC services, on the port of the HTTP API.
//
// Every method names the route of the HTTP API that answers it, in its
// descriptor. A call becomes a request to that route, in this process: with the
// caller's own key, address and TLS session, and nothing else that the caller
// sent. So whoever may not do something over HTTP may not do it over gRPC;
// plans, request IDs, limits and the journal are the same; and there is no
// second path to the replicated state.
package grpcd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // the only compression that is spoken
	protocodec "google.golang.org/grpc/encoding/proto"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/debvisor/debvisor/api/authz"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// Limits of the gRPC services.
const (
	MessageBytesMax  = 256 << 10        // of a request, uncompressed
	AnswerBytesMax   = 16 << 20         // of a response
	AnswersBytesMax  = 256 << 20        // of all responses that are being made
	bodyBytesMax     = 512 << 10        // of all that a call sends, framed
	reflectBytesMax  = 1 << 20          // the same of a call of reflection
	MetadataMax      = 64               // keys of a call
	PageMax          = 1000             // objects of a list
	CallTimeout      = 30 * time.Second // of a call that brings no deadline
	CallTimeoutMax   = 2 * time.Minute  // of any call but a stream
	StreamLifeMax    = time.Hour        // of a stream; then the client asks again
	ReflectLifeMax   = time.Minute      // of a stream of reflection
	HealthLifeMax    = 10 * time.Minute // of a stream of health
	CallsMax         = 256              // at once
	StreamsMax       = 1024             // at once
	HealthStreamsMax = 256              // at once; they need no key
	Heartbeat        = 10 * time.Second // between two messages of a stream at most
	healthInterval   = 2 * time.Second  // between two looks at the node's health
	writeIdleMax     = 30 * time.Second // of a client that does not read
	partingTime      = 2 * time.Second  // for a call that was ended to say why
)

// Config is what the services stand on.
type Config struct {
	// API is the HTTP API of this node.
	API http.Handler
	// Right is what a route of the HTTP API demands, and whether there is one.
	Right func(method, path string) (authz.Right, bool)
	// Ready tells why this node does not serve; none when it does.
	Ready func() []string
	// Metrics counts calls; nil: nobody does.
	Metrics prometheus.Registerer
	// Shutdown closes when streams must end; nil: never.
	Shutdown <-chan struct{}
	Logger   hclog.Logger
}

// Server is the services as a handler of HTTP/2 requests.
type Server struct {
	cfg     Config
	log     hclog.Logger
	grpc    *grpc.Server
	methods map[string]*method // by full name
	calls   gate
	streams gate
	health  gate
	metrics *metrics

	callTime  time.Duration // of a call that brings no deadline
	writeIdle time.Duration // of a client that does not read
	answers   *ration       // bytes of all responses that are being made
}

// New makes the services. It fails when a method does not declare its right, or
// declares another one than its route demands.
func New(cfg Config) (*Server, error) {
	if cfg.API == nil || cfg.Right == nil || cfg.Ready == nil {
		return nil, errors.New("grpc: incomplete configuration")
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	s := &Server{cfg: cfg, log: cfg.Logger, calls: newGate("calls", CallsMax), streams: newGate("streams", StreamsMax),
		health: newGate("streams of health", HealthStreamsMax), callTime: CallTimeout, writeIdle: writeIdleMax, answers: &ration{max: AnswersBytesMax}}
	s.grpc = grpc.NewServer(grpc.MaxRecvMsgSize(MessageBytesMax), grpc.MaxSendMsgSize(AnswerBytesMax),
		grpc.ForceServerCodecV2(limitingCodec{encoding.GetCodecV2(protocodec.Name)}),
		grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream))
	debvisorv1.RegisterNodeServiceServer(s.grpc, &nodes{s: s})
	debvisorv1.RegisterVMServiceServer(s.grpc, &vms{s: s})
	debvisorv1.RegisterStorageServiceServer(s.grpc, &storage{s: s})
	debvisorv1.RegisterMigrationServiceServer(s.grpc, &migrations{s: s})
	debvisorv1.RegisterTaskServiceServer(s.grpc, &tasks{s: s})
	healthv1.RegisterHealthServer(s.grpc, &health{s: s})
	reflection.Register(s.grpc)
	var err error
	if s.methods, err = s.declared(); err != nil {
		return nil, fmt.Errorf("grpc: %w", err)
	}
	if s.metrics, err = newMetrics(cfg.Metrics, s.calls, s.streams, s.health); err != nil {
		return nil, fmt.Errorf("grpc: %w", err)
	}
	return s, nil
}

// Beside is a handler that gives gRPC calls to the services, and every other
// request to the HTTP API.
func (s *Server) Beside(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isCall(r) {
			s.ServeHTTP(w, r)
			return
		}
		api.ServeHTTP(w, r)
	})
}

// isCall reports whether a request is a gRPC call, by its content type alone
// (application/grpc, application/grpc+proto).
func isCall(r *http.Request) bool {
	rest, ok := strings.CutPrefix(r.Header.Get("Content-Type"), "application/grpc")
	return ok && r.ProtoMajor == 2 && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// ServeHTTP implements http.Handler. It bounds what grpc would read and how long
// it would wait before anybody is asked who calls.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := checkCall(r); err != nil {
		refuse(w, err)
		return
	}
	m := s.methods[r.URL.EscapedPath()] // as grpc finds it
	if m == nil || m.right.Scope != authz.ScopePublic && nameless(r) {
		if err := s.admit(r); err != nil { // nothing that strangers send is read
			refuse(w, err)
			return
		}
	}
	gate, life, most := s.calls, s.callTime, int64(bodyBytesMax)
	switch {
	case m == nil: // grpc says that there is none
	case m.stream:
		gate, life, most = m.gate, m.life, m.bytes
	case r.Header.Get("Grpc-Timeout") != "":
		life = CallTimeoutMax // or less, as the caller says
	}
	leave, err := gate.enter()
	if err != nil {
		refuse(w, err)
		return
	}
	defer leave()
	// What ends with the outer context ends without a word to the client, so the
	// inner one is over before.
	ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), overKey{}, time.Now().Add(life)), life+partingTime)
	defer cancel()
	if m != nil && m.stream && s.cfg.Shutdown != nil {
		defer s.endAtShutdown(ctx, cancel)()
	}
	r = r.WithContext(ctx)
	r.Body = http.MaxBytesReader(w, r.Body, most)
	s.grpc.ServeHTTP(&patient{ResponseWriter: w, to: http.NewResponseController(w), idle: s.writeIdle}, r)
}

// overKey is the context's key of when a call is over at the latest.
type overKey struct{}

// endAtShutdown cancels a stream when the node stops, a moment after the stream
// could have seen it by itself. It returns how to stop watching.
func (s *Server) endAtShutdown(ctx context.Context, cancel context.CancelFunc) (stop func()) {
	over := make(chan struct{})
	go func() {
		defer close(over)
		select {
		case <-ctx.Done():
			return
		case <-s.cfg.Shutdown:
		}
		select {
		case <-ctx.Done():
		case <-time.After(partingTime):
			cancel()
		}
	}()
	return func() {
		cancel()
		<-over
	}
}

// patient gives a client that reads time for every write, and one that does not
// read idle. Between two writes a stream has time: the server would end it at the
// deadline, with nothing to write.
type patient struct {
	http.ResponseWriter
	to   *http.ResponseController
	idle time.Duration
}

// Write implements http.ResponseWriter.
func (p *patient) Write(b []byte) (int, error) {
	_ = p.to.SetWriteDeadline(time.Now().Add(p.idle))
	defer func() { _ = p.to.SetWriteDeadline(time.Time{}) }()
	return p.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (p *patient) Flush() {
	_ = p.to.SetWriteDeadline(time.Now().Add(p.idle))
	defer func() { _ = p.to.SetWriteDeadline(time.Time{}) }()
	_ = p.to.Flush()
}
