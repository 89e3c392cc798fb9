package grpcpool_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client/grpcpool"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// authority is a CA of the test, with one certificate for all nodes.
type authority struct {
	pem   []byte
	cert  tls.Certificate
	alone net.IP // an address that nobody else uses: for a node whose port is bound again
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	alone := net.IPv4(127, byte(16+mathrand.IntN(224)), byte(mathrand.IntN(256)), byte(1+mathrand.IntN(254)))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), alone}}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{pem: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw}), cert: tls.Certificate{Certificate: [][]byte{raw}, PrivateKey: key}, alone: alone}
}

// node answers calls as a test tells it.
type node struct {
	v1.UnimplementedNodeServiceServer
	healthv1.UnimplementedHealthServer
	server  *grpc.Server
	address string
	calls   atomic.Int64
	healthy atomic.Bool

	mu   sync.Mutex // guards below
	fail error      // what calls get
	ids  []string   // request IDs of changes
	held chan struct{}
}

func (n *node) refusal(ctx context.Context) error {
	n.calls.Add(1)
	n.mu.Lock()
	defer n.mu.Unlock()
	md, _ := metadata.FromIncomingContext(ctx)
	n.ids = append(n.ids, md.Get("idempotency-key")...)
	if len(md.Get("authorization")) != 1 || md.Get("authorization")[0] != "Bearer dvk_x" {
		return status.Error(codes.Unauthenticated, "no key")
	}
	return n.fail
}

func (n *node) set(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fail = err
}

func (n *node) ListNodes(ctx context.Context, _ *v1.ListNodesRequest) (*v1.ListNodesResponse, error) {
	return &v1.ListNodesResponse{Items: []*v1.Node{{Name: n.address}}}, n.refusal(ctx)
}

func (n *node) DrainNode(ctx context.Context, _ *v1.DrainNodeRequest) (*v1.DrainNodeResponse, error) {
	return &v1.DrainNodeResponse{Task: &v1.Task{Name: "t"}}, n.refusal(ctx)
}

func (n *node) Heartbeat(_ *v1.HeartbeatRequest, out grpc.ServerStreamingServer[v1.HeartbeatResponse]) error {
	if err := n.refusal(out.Context()); err != nil {
		return err
	}
	if err := out.Send(&v1.HeartbeatResponse{Node: &v1.Node{Name: n.address}}); err != nil {
		return err
	}
	select {
	case <-out.Context().Done():
	case <-n.held:
	}
	return nil
}

func (n *node) Check(context.Context, *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	if n.healthy.Load() {
		return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_SERVING}, nil
	}
	return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING}, nil
}

// start serves a node; the empty address chooses one.
func (a *authority) start(t *testing.T, address string) *node {
	t.Helper()
	if address == "" {
		address = "127.0.0.1:0"
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{address: l.Addr().String(), held: make(chan struct{}),
		server: grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{a.cert}, MinVersion: tls.VersionTLS13})))}
	n.healthy.Store(true)
	v1.RegisterNodeServiceServer(n.server, n)
	healthv1.RegisterHealthServer(n.server, n)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = n.server.Serve(l)
	}()
	t.Cleanup(func() {
		n.server.Stop()
		<-done
	})
	return n
}

func (a *authority) pool(t *testing.T, nodes ...*node) *grpcpool.Pool {
	t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.address)
	}
	p, err := grpcpool.New(grpcpool.Config{Addresses: addresses, CACert: a.pem, Key: "dvk_x", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func TestCallsAreSpreadOverTheNodes(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, ""), a.start(t, ""), a.start(t, "")}
	client := v1.NewNodeServiceClient(a.pool(t, nodes...))
	for range 30 {
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		if got := n.calls.Load(); got != 10 {
			t.Errorf("a node got %d of 30 calls", got)
		}
	}
}

// until waits for a condition.
func until(t *testing.T, holds func() bool) {
	t.Helper()
	tick, deadline := time.NewTicker(10*time.Millisecond), time.After(3*time.Minute)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal("it did not come to be in time")
		}
	}
}

func TestAChangeIsRepeatedUnderOneRequestID(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, ""), a.start(t, "")}
	nodes[0].set(status.Error(codes.Unavailable, "no leader"))
	nodes[1].set(status.Error(codes.Unavailable, "no leader"))
	client := v1.NewNodeServiceClient(a.pool(t, nodes...))
	if _, err := client.DrainNode(context.Background(), &v1.DrainNodeRequest{Name: "n"}); status.Code(err) != codes.Unavailable {
		t.Fatalf("got %v", err)
	}
	ids := map[string]int{}
	for _, n := range nodes {
		for _, id := range n.ids {
			ids[id]++
		}
	}
	if len(ids) != 1 || nodes[0].calls.Load()+nodes[1].calls.Load() != grpcpool.AttemptsMax {
		t.Fatalf("got the request IDs %v in %d and %d calls", ids, nodes[0].calls.Load(), nodes[1].calls.Load())
	}
	own := metadata.AppendToOutgoingContext(context.Background(), "idempotency-key", "mine")
	nodes[0].set(nil)
	nodes[1].set(nil)
	until(t, func() bool { _, err := client.DrainNode(own, &v1.DrainNodeRequest{Name: "n"}); return err == nil })
	if last := append(nodes[0].ids, nodes[1].ids...); !contains(last, "mine") {
		t.Fatalf("got %v", last)
	}
}

func contains(all []string, want string) bool {
	for _, s := range all {
		if s == want {
			return true
		}
	}
	return false
}

// TestWhatIsRefusedIsNotRepeated: another node would say the same.
func TestWhatIsRefusedIsNotRepeated(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	n := a.start(t, "")
	client := v1.NewNodeServiceClient(a.pool(t, n))
	for _, code := range []codes.Code{codes.InvalidArgument, codes.PermissionDenied, codes.NotFound, codes.FailedPrecondition, codes.ResourceExhausted, codes.Internal} {
		before := n.calls.Load()
		n.set(status.Error(code, "no"))
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); status.Code(err) != code || n.calls.Load() != before+1 {
			t.Errorf("%v: got %v after %d calls", code, err, n.calls.Load()-before)
		}
	}
}

// TestTheBudgetBoundsRepetitions: a cluster in which everything fails gets little
// more than one attempt for each call, and the breakers keep most of these off.
func TestTheBudgetBoundsRepetitions(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, ""), a.start(t, "")}
	for _, n := range nodes {
		n.set(status.Error(codes.Unavailable, "broken"))
	}
	p := a.pool(t, nodes...)
	client := v1.NewNodeServiceClient(p)
	const calls = 200
	for range calls {
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); status.Code(err) != codes.Unavailable {
			t.Fatalf("got %v", err)
		}
	}
	if got := nodes[0].calls.Load() + nodes[1].calls.Load(); got > grpcpool.BudgetMax+20 {
		t.Errorf("%d attempts reached the nodes for %d calls", got, calls)
	}
	for _, c := range p.Connections() {
		if !c.Open {
			t.Errorf("the breaker of %s is closed", c.Address)
		}
	}
	for _, n := range nodes {
		n.set(nil)
	}
	until(t, func() bool {
		_, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{})
		return err == nil && !p.Connections()[0].Open && !p.Connections()[1].Open
	})
}

func TestANodeThatDoesNotServeIsLeftAlone(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, ""), a.start(t, "")}
	nodes[0].healthy.Store(false)
	p := a.pool(t, nodes...)
	until(t, func() bool { return !p.Connections()[0].Healthy })
	client := v1.NewNodeServiceClient(p)
	before := nodes[0].calls.Load()
	for range 20 {
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if got := nodes[0].calls.Load() - before; got != 0 {
		t.Errorf("it got %d calls", got)
	}
}

// TestACallerWhoDoesNotWaitBlamesNoNode: short deadlines open no breaker.
func TestACallerWhoDoesNotWaitBlamesNoNode(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	n := a.start(t, "")
	p := a.pool(t, n)
	client := v1.NewNodeServiceClient(p)
	for range 20 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Nanosecond)
		if _, err := client.ListNodes(ctx, &v1.ListNodesRequest{}); status.Code(err) != codes.DeadlineExceeded {
			t.Fatalf("got %v", err)
		}
		cancel()
	}
	for _, c := range p.Connections() {
		if c.Open {
			t.Errorf("the breaker of %s is open", c.Address)
		}
	}
}

func TestAStreamIsFollowedToAnotherNode(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, ""), a.start(t, "")}
	client := v1.NewNodeServiceClient(a.pool(t, nodes...))
	byAddress := map[string]*node{nodes[0].address: nodes[0], nodes[1].address: nodes[1]}
	var seen []string
	err := grpcpool.Follow(context.Background(), func(ctx context.Context) (grpc.ServerStreamingClient[v1.HeartbeatResponse], error) {
		return client.Heartbeat(ctx, &v1.HeartbeatRequest{Name: "n"})
	}, func(m *v1.HeartbeatResponse) (bool, error) {
		name := m.GetNode().GetName()
		if seen = append(seen, name); len(seen) == 2 {
			return false, nil
		}
		byAddress[name].server.Stop() // in the middle of its stream
		return true, nil
	})
	if err != nil || len(seen) != 2 || seen[0] == seen[1] {
		t.Fatalf("got %v, %v", seen, err)
	}
	refused := errors.New("enough")
	err = grpcpool.Follow(context.Background(), func(ctx context.Context) (grpc.ServerStreamingClient[v1.HeartbeatResponse], error) {
		return client.Heartbeat(ctx, &v1.HeartbeatRequest{Name: "n"})
	}, func(*v1.HeartbeatResponse) (bool, error) { return true, refused })
	if !errors.Is(err, refused) {
		t.Fatalf("got %v", err)
	}
}

func TestBadSettingsAreNamed(t *testing.T) {
	t.Parallel()
	good := []string{"127.0.0.1:1"}
	for field, cfg := range map[string]grpcpool.Config{
		"addresses":   {},
		"connections": {Addresses: good, Connections: 11},
		"ca_file":     {Addresses: good, CAFile: "/nowhere/at/all"},
		"ca_cert":     {Addresses: good, CACert: []byte("x")},
	} {
		_, err := grpcpool.New(cfg)
		if e := api.AsError(err); e == nil || e.Field != field {
			t.Errorf("%s: got %v", field, err)
		}
	}
	if _, err := grpcpool.New(grpcpool.Config{Addresses: []string{"nohost"}}); err == nil {
		t.Error("an address without a port passed")
	}
	a := newAuthority(t)
	stranger, n := newAuthority(t), a.start(t, "")
	p, err := grpcpool.New(grpcpool.Config{Addresses: []string{n.address}, CACert: stranger.pem, Key: "dvk_x", Timeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	if _, err := v1.NewNodeServiceClient(p).ListNodes(context.Background(), &v1.ListNodesRequest{}); err == nil || n.calls.Load() != 0 {
		t.Errorf("a node of another CA was called: %v", err)
	}
}

func TestErrorsOfNodesAreRead(t *testing.T) {
	t.Parallel()
	st, err := status.New(codes.NotFound, "x").WithDetails(&v1.Error{Code: "not_found", Message: "gone", Kind: "vm", Key: "default/web", RetryAfter: 3,
		Details: []*v1.Error{{Code: "invalid", Field: "name"}}})
	if err != nil {
		t.Fatal(err)
	}
	e := grpcpool.ErrorOf(st.Err())
	if e == nil || e.Code != api.CodeNotFound || e.Key != "default/web" || e.RetryAfter != 3 || len(e.Details) != 1 || e.Details[0].Field != "name" {
		t.Fatalf("got %+v", e)
	}
	if grpcpool.ErrorOf(nil) != nil || grpcpool.ErrorOf(errors.New("x")) != nil {
		t.Error("errors were made of none")
	}
}

// FuzzErrorOf reads foreign bytes as the details of a status, as a node that is
// none could send them.
func FuzzErrorOf(f *testing.F) {
	for _, m := range []proto.Message{&v1.Error{Code: "invalid", Field: "x", Details: []*v1.Error{{Details: []*v1.Error{{}}}}}, &errdetails.RetryInfo{}} {
		detail, err := anypb.New(m)
		if err != nil {
			f.Fatal(err)
		}
		raw, err := proto.Marshal(&spb.Status{Code: 3, Message: "no", Details: []*anypb.Any{detail, detail}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var st spb.Status
		if proto.Unmarshal(raw, &st) != nil || st.GetCode() == 0 {
			return
		}
		if e := grpcpool.ErrorOf(status.FromProto(&st).Err()); e != nil {
			_ = e.Error()
		}
	})
}
