//go:build e2e

package httpd_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAStreamEndsWithItsKey(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	soon(t, "the end of the stream", func() time.Duration {
		var key api.ShownSecret
		s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"admin"}`).into(t, &key)
		stream, _ := s.events(t.Context(), "/v1/events?kind=vm", "Authorization", "Bearer "+key.Key)
		began := time.Now()
		s.want(204, "DELETE", "/v1/api_keys/ci", "")
		if e := next(t, stream); !strings.HasPrefix(e, "problem ") || !strings.Contains(e, "unauthenticated") {
			t.Fatalf("got %s", e)
		}
		return time.Since(began)
	})
	other, _ := s.events(t.Context(), "/v1/events")
	close(s.shutdown)
	if e := next(t, other); !strings.Contains(e, "shutting down") {
		t.Fatalf("got %s", e)
	}
}

func TestAConsoleEndsWithItsKey(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.runOn("default/web")
	s.consoles = func() (io.ReadWriteCloser, error) { a, _ := net.Pipe(); return a, nil }
	soon(t, "the end of the console", func() time.Duration {
		var key api.ShownSecret
		s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"admin"}`).into(t, &key)
		conn, _, err := websocket.Dial(t.Context(), s.url+"/v1/vms/web/console", &websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer " + key.Key}}})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		s.do(fsm.DeleteKey.Entry(fsm.KeyDelete{Name: "ci"}))
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if _, _, err := conn.Read(ctx); websocket.CloseStatus(err) != websocket.StatusPolicyViolation {
			t.Fatalf("got %v, want a close for policy", err)
		}
		return time.Since(began)
	})
}
