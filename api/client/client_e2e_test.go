//go:build e2e

package client_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func TestALostAnswerIsUnknown(t *testing.T) {
	t.Parallel()
	c := dial(t, 3*time.Second, serve(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	_, err := c.StartVM(t.Context(), "", "web")
	if api.CodeOf(err) != api.CodeUnknown || api.AsError(err).RequestID == "" {
		t.Fatalf("a change: got %v, want unknown with its request ID", err)
	}
	if _, err := c.Status(t.Context()); api.CodeOf(err) != api.CodeUnavailable {
		t.Fatalf("a read: got %v, want unavailable", err)
	}
}

// A host without power takes no connection: nothing can have happened there.
func TestWhatNeverReachedANodeDidNotHappen(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // and nobody ever speaks TLS there
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	hung := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	hung.EnableHTTP2 = true // as nodes do
	hung.StartTLS()
	t.Cleanup(hung.Close)
	live := serve(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, 401, api.CodeUnauthenticated) })
	for first, want := range map[string]api.Code{"https://" + silent.Addr().String(): api.CodeUnauthenticated, hung.URL: api.CodeUnknown} {
		c, err := client.New(client.Config{Addresses: []string{first, live.URL}, CACert: certificate(live.Certificate()), Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		if _, err := c.StartVM(t.Context(), "", "web"); api.CodeOf(err) != want {
			t.Errorf("first %s: got %v, want %s", first, err, want)
		}
	}
}
