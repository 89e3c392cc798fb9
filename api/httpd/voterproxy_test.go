package httpd_test

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// A node's certificate alone opens nothing, and a user's key only the routes that need a voter.
func TestAForwardedRequestMustProveItsUser(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	admin, viewer := s.key(t, "boss", api.RoleAdmin), s.key(t, "guest", api.RoleViewer)
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go s.api.ServeForwarded(t.Context(), "node4", netip.MustParseAddr("192.0.2.7"), far)
		return near, nil
	}}
	for _, c := range []struct {
		path, key string
		want      int
	}{
		{"/v1/regions", admin, http.StatusOK},
		{"/v1/regions", "", http.StatusUnauthorized},
		{"/v1/nodes/node1/log", viewer, http.StatusForbidden},
		{"/v1/nodes/node1/journal", viewer, http.StatusForbidden},
		{"/v1/users", admin, http.StatusForbidden},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://voter"+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", c.key)
		response, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		if response.StatusCode != c.want {
			t.Errorf("%s: got %d, want %d", c.path, response.StatusCode, c.want)
		}
	}
}
