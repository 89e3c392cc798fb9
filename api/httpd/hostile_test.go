package httpd_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/api/spec"
)

// live is what lives on the heap now.
func live() int64 {
	runtime.GC()
	runtime.GC() // of what the first one only set free
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestSlowBodiesShareTheirRoom: hundreds of bodies arrive and never end. What the
// node keeps of all together is bounded, and small requests go on. It runs alone,
// since it measures memory.
func TestSlowBodiesShareTheirRoom(t *testing.T) {
	const bodies, sent, perConnection = 600, httpd.ObjectBytesMax - 1024, 64 << 10
	s := newServer(t)
	before := live()
	part := []byte(`{"description":"` + strings.Repeat("x", sent))
	var refused atomic.Int64
	conns := make([]net.Conn, bodies)
	for i := range conns {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		conns[i] = conn
		go func() {
			_, _ = fmt.Fprintf(conn, "PUT /v1/vms/web HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n",
				httpd.FormatKey("root", secret), httpd.ObjectBytesMax)
			_, _ = conn.Write(part)
			answer := make([]byte, 12)
			if _, err := io.ReadFull(conn, answer); err == nil && strings.HasSuffix(string(answer), "429") {
				refused.Add(1)
			}
		}()
	}
	// Each takes twice its length, while it is read into a buffer that grows.
	const kept = httpd.BodiesBytesMax / sent
	deadline := time.After(20 * time.Second) // bodies end after 30
	for refused.Load() < bodies-kept {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-deadline:
			t.Fatalf("%d of %d bodies were refused, want %d at least", refused.Load(), bodies, bodies-kept)
		}
	}
	if more := live() - before; more > httpd.BodiesBytesMax+bodies*perConnection {
		t.Errorf("%d bodies take %d MiB more", bodies, more>>20)
	}
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
}

// TestABodyThatNeverComesHoldsNobodyUp: who announces a body and sends none gets an
// answer, and the connection ends.
func TestABodyThatNeverComesHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, length := range []string{"Content-Length: 1000", "Transfer-Encoding: chunked"} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		if _, err := fmt.Fprintf(conn, "POST /v1/vms HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n%s\r\n\r\n", length); err != nil {
			t.Fatal(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		answer, err := io.ReadAll(conn)
		if err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 401") {
			t.Errorf("%s: got %.40q and %v, want 401 and the end", length, answer, err)
		}
	}
}

// TestFloodsOfHeadersTakeLittle: hundreds of callers send headers as long as they are
// read, and stop before the end; then they go on without one. It runs alone, since it
// measures memory.
func TestFloodsOfHeadersTakeLittle(t *testing.T) {
	const callers, bound, spare = 200, 64 << 20, 1 << 10
	const begin = "GET /v1/vms HTTP/1.1\r\nHost: a\r\n"
	long, many := strings.Builder{}, strings.Builder{} // a few long ones take what they are, many short ones much more
	for n := range http.DefaultMaxHeaderValueCount - 1 {
		fmt.Fprintf(&many, "X%x:\r\n", n)
	}
	for long.Len() < httpd.HeaderBytesMax-len(begin)-4*spare {
		long.WriteString("X-Long: " + strings.Repeat("x", 2*spare) + "\r\n")
	}
	s := newServer(t)
	listener := bufconn.Listen(spare) // of what was written all but that has been read
	server := httpd.NewServer(s.api, nil)
	server.ReadHeaderTimeout = time.Minute // see TestSlowHeadersAreCutOff
	t.Cleanup(func() { _ = server.Close() })
	go func() { _ = server.Serve(listener) }()
	before := live()
	conns := make([]net.Conn, callers)
	var wrote, ended sync.WaitGroup
	for i := range conns {
		conn, err := listener.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		conns[i] = conn
		wrote.Go(func() {
			if _, err := io.WriteString(conn, begin+[...]string{long.String(), many.String()}[i%2]); err != nil {
				t.Errorf("what is short enough is not read: %v", err)
			}
		})
	}
	wrote.Wait()
	if more := live() - before; more > bound {
		t.Errorf("the headers of %d callers take %d MiB", callers, more>>20)
	}
	for _, conn := range conns {
		ended.Go(func() {
			for line := []byte(strings.Repeat("X-More: x\r\n", 400)); ; {
				if _, err := conn.Write(line); err != nil {
					return
				}
			}
		})
		ended.Go(func() {
			if answer, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 431 ") {
				t.Errorf("got %.40q and %v, want 431 and the end", answer, err)
			}
		})
	}
	ended.Wait()
}

// TestFewBytesBecomeNoMountain sends bodies that are short for what they become.
func TestFewBytesBecomeNoMountain(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	disks := `{"disks":[{}` + strings.Repeat(`,{}`, 80_000) + `]}`
	s.want(http.StatusRequestEntityTooLarge, "PUT", "/v1/vms/web", disks)
	s.want(http.StatusConflict, "POST", "/v1/apply", `{"operations":[{"op":"vm.put","body":`+disks+`}]}`)
	s.want(http.StatusConflict, "POST", "/v1/apply", `{"operations":[{"op":"vm.put","body":{"name":"web","description":"`+strings.Repeat("x", httpd.ObjectBytesMax)+`"}}]}`)
	// What was refused holds no room.
	for range httpd.BodiesBytesMax / httpd.BodyWeightMax * 4 {
		s.want(http.StatusBadRequest, "PUT", "/v1/vms/web", `{"disks":[{}`+strings.Repeat(`,{}`, 12_000)+`]}`)
	}
}

// TestWritingHCLIsBounded: whatever is accepted, writing it takes little. It runs
// alone, since it measures memory.
func TestWritingHCLIsBounded(t *testing.T) {
	const bound = 64 << 20
	s := newServer(t, func(cfg *httpd.Config) { cfg.HCL = spec.Format })
	labels := func(n int, value string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, `,"l%d":"%s"`, i, value)
		}
		return `{"labels":{"a":"b"` + b.String() + `}}`
	}
	for name, body := range map[string]string{
		"labels":       labels(httpd.HCLPartsMax-4, strings.Repeat("x", 100)),
		"many labels":  labels(httpd.HCLPartsMax+1, "x"),
		"templates":    labels(40, strings.Repeat("${", 40)),
		"more of them": labels(httpd.HCLPartsMax/2, strings.Repeat("${%{", 20)),
		"one text":     `{"description":"` + strings.Repeat("%{", 120_000) + `"}`,
		"interfaces":   `{"nics":[{}` + strings.Repeat(",{}", httpd.HCLPartsMax-4) + `]}`,
		"lines":        `{"description":"` + strings.Repeat(`\n`, 120_000) + `"}`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		a := s.call("POST", "/v1/hcl/vm", body)
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; took > bound || a.status != 200 && a.status != 413 {
			t.Errorf("%s: %d KiB got status %d and took %d MiB", name, len(body)>>10, a.status, took>>20)
		} else {
			t.Logf("%s: status %d, %d MiB", name, a.status, took>>20)
		}
	}
}
