//go:build e2e

package httpd_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/httpd"
)

// TestSlowHeadersAreCutOff: who sends a request line and then nothing loses the
// connection.
func TestSlowHeadersAreCutOff(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "GET /v1/vms HTTP/1.1\r\nHost: a\r\nX-Slow: "); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(6 * httpd.HeaderTimeout))
	if answer, err := io.ReadAll(conn); err != nil {
		t.Errorf("got %.40q and %v, want the end", answer, err)
	}
}
