//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestThePortCountsWhatStrangersSend below TLS: of connections that have sent much, and would be
// kept alive for minutes, the oldest end and the last ones stay.
func TestThePortCountsWhatStrangersSend(t *testing.T) {
	t.Parallel()
	const callers = 200
	c := harness.Single(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(contentOf(t, c.CAFile()))
	var ended atomic.Int64
	for range callers {
		conn, err := tls.Dial("tcp", c.Nodes[0].Address, &tls.Config{RootCAs: roots})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, "GET /v1/vms HTTP/1.1\r\nHost: a\r\nX: "+strings.Repeat("x", httpd.HeaderBytesMax-100)+"\r\n\r\n")
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			ended.Add(1)
		}()
	}
	harness.Until(t, time.Minute, "connections are ended", func() (bool, string) { return ended.Load() >= callers/4, fmt.Sprint(ended.Load()) })
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB")
	if n := ended.Load(); n > callers*3/4 {
		t.Errorf("%d of %d have ended: as they do when they were idle for long", n, callers)
	}
}
