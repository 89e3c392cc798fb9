package grpcd_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/fsm"
)

// attacker is a connection on which a test sends any frame it likes.
type attacker struct {
	t     *testing.T
	conn  *tls.Conn
	frame *http2.Framer
	block bytes.Buffer
	hpack *hpack.Encoder
	ended chan error // how reading ended
}

// attack opens a connection. When it reads, it drops what it is sent.
func (s *server) attack(t *testing.T, reads bool) *attacker {
	t.Helper()
	config := s.tls.Clone()
	config.NextProtos = []string{"h2"}
	conn, err := tls.Dial("tcp", s.ts.Listener.Addr().String(), config)
	if err != nil {
		t.Fatal(err)
	}
	a := &attacker{t: t, conn: conn, frame: http2.NewFramer(conn, conn), ended: make(chan error, 1)}
	a.hpack = hpack.NewEncoder(&a.block)
	if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	if err := a.frame.WriteSettings(); err != nil {
		t.Fatal(err)
	}
	var wait sync.WaitGroup
	if reads {
		wait.Go(func() {
			_, err := io.Copy(io.Discard, conn)
			a.ended <- err
		})
	}
	t.Cleanup(func() {
		_ = conn.Close()
		wait.Wait()
	})
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	return a
}

// headers encodes those of a call, and some more.
func (a *attacker) headers(more ...string) []byte {
	a.block.Reset()
	path := "/debvisor.v1.NodeService/ListNodes"
	if len(more) > 1 && more[0] == ":path" {
		path, more = more[1], more[2:]
	}
	all := append([]string{":method", "POST", ":scheme", "https", ":authority", "node", ":path", path, "content-type", "application/grpc", "te", "trailers", "authorization", "Bearer " + httpd.FormatKey("root", secretOf("root"))}, more...)
	for i := 0; i < len(all); i += 2 {
		if err := a.hpack.WriteField(hpack.HeaderField{Name: all[i], Value: all[i+1]}); err != nil {
			a.t.Fatal(err)
		}
	}
	return bytes.Clone(a.block.Bytes())
}

// memory is what the process has from the system, after a collection.
func memory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Sys
}

// stillServes fails unless somebody else is answered, and memory is bounded.
func (s *server) stillServes(t *testing.T, before uint64) {
	t.Helper()
	if _, err := v1.NewNodeServiceClient(s.root()).ListNodes(s.ctx(), &v1.ListNodesRequest{}); err != nil {
		t.Errorf("nobody else is served: %v", err)
	}
	if after := memory(); after > before+64<<20 {
		t.Errorf("%d MiB more memory", (after-before)>>20)
	}
}

// TestFloodsOfFramesAreCutOff: who sends what must be answered and reads no answer,
// or headers without an end, loses the connection. Settings are the exception:
// however many there are, one answer to them waits at a time.
func TestFloodsOfFramesAreCutOff(t *testing.T) {
	s := newServer(t)
	for name, flood := range map[string]func(a *attacker, i int) error{
		"settings": func(a *attacker, _ int) error {
			return a.frame.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1})
		},
		"pings": func(a *attacker, i int) error { return a.frame.WritePing(false, [8]byte{byte(i)}) },
		"continuations": func(a *attacker, i int) error {
			if i == 0 {
				return a.frame.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: a.headers()})
			}
			return a.frame.WriteContinuation(1, false, a.headers("x", "y"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			before := memory()
			a := s.attack(t, false)
			var err error
			for i := 0; err == nil && i < 500_000; i++ {
				err = flood(a, i)
			}
			if timeout := interface{ Timeout() bool }(nil); name != "settings" && (err == nil || errors.As(err, &timeout) && timeout.Timeout()) {
				t.Errorf("the connection is not closed: %v", err)
			}
			s.stillServes(t, before)
		})
	}
}

// TestWhoGoesAwayLeavesThePlace: calls that sent nothing end with their connection.
func TestWhoGoesAwayLeavesThePlace(t *testing.T) {
	s := newServer(t)
	for range 3 { // each takes a good part of the places
		a := s.attack(t, true)
		for stream := uint32(1); stream < 2*200; stream += 2 {
			if err := a.frame.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: a.headers(), EndHeaders: true}); err != nil {
				t.Fatal(err)
			}
		}
		_ = a.conn.Close()
	}
	deadline := time.Now().Add(time.Minute)
	for {
		_, err := v1.NewNodeServiceClient(s.root()).ListNodes(s.ctx(), &v1.ListNodesRequest{})
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// TestWhoDoesNotReadLosesTheCall: a client that gives no room for an answer keeps
// a place for a while only, and one that waits for news in silence is left alone.
func TestWhoDoesNotReadLosesTheCall(t *testing.T) {
	c := newFake(t)
	c.populate()
	for i := range 200 {
		put(c, fsm.Volumes, api.Volume{Meta: api.Meta{Name: fmt.Sprintf("v-%d", i), Tenant: "default"}, Pool: "fast", SizeBytes: api.GiB})
	}
	var came atomic.Int64 // calls that list volumes
	c.requests = func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/volumes" {
				came.Add(1)
			}
			h.ServeHTTP(w, r)
		})
	}
	s := c.serve()
	s.grpc.SetWriteIdle(300 * time.Millisecond)
	health, err := healthv1.NewHealthClient(s.dial("")).Watch(s.ctx(), &healthv1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := health.Recv(); err != nil {
		t.Fatal(err)
	}
	a := s.attack(t, true)
	if err := a.frame.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}); err != nil {
		t.Fatal(err)
	}
	request, err := proto.Marshal(&v1.ListVolumesRequest{Limit: 200})
	if err != nil {
		t.Fatal(err)
	}
	body := append([]byte{0, 0, 0, 0, byte(len(request))}, request...)
	const calls = 100
	for stream := uint32(1); stream < 2*calls; stream += 2 {
		headers := http2.HeadersFrameParam{StreamID: stream, BlockFragment: a.headers(":path", "/debvisor.v1.StorageService/ListVolumes"), EndHeaders: true}
		if err := a.frame.WriteHeaders(headers); err != nil {
			t.Fatal(err)
		}
		if err := a.frame.WriteData(stream, true, body); err != nil {
			t.Fatal(err)
		}
	}
	tick, over := time.NewTicker(10*time.Millisecond), time.After(3*time.Minute)
	defer tick.Stop()
	for came.Load() < calls || s.grpc.Open() > 0 { // none of them has room for its answer
		select {
		case <-tick.C:
		case <-over:
			t.Fatalf("%d calls came, %d are open", came.Load(), s.grpc.Open())
		}
	}
	s.mu.Lock()
	s.notReady = []string{"news"}
	s.mu.Unlock()
	if got, err := health.Recv(); err != nil || got.GetStatus() != healthv1.HealthCheckResponse_NOT_SERVING {
		t.Errorf("after a silence: %v, %v", got, err)
	}
}
