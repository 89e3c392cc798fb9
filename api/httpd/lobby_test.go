package httpd_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/httpd"
)

// door is a listener of pipes: what was written has been read.
type door chan net.Conn

func (d door) Addr() net.Addr { return &net.TCPAddr{} }
func (d door) Close() error   { close(d); return nil }

func (d door) Accept() (net.Conn, error) {
	if conn, open := <-d; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (d door) dial(t *testing.T, from string) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	d <- &meteredPipe{Conn: far, from: from}
	return near
}

// meteredPipe tells what is read, as a connection of a node's port does.
type meteredPipe struct {
	net.Conn
	from string
	read func(int)
}

func (m *meteredPipe) Meter(read func(int)) { m.read = read }
func (m *meteredPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(m.from), Port: 1} }

func (m *meteredPipe) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	m.read(n)
	return n, err
}

// TestAFloodOfStrangersPushesOnlyItselfOut: all together take a bounded room. Who is known stays,
// also at the flood's address; so does a slow stranger from elsewhere; a newcomer gets in. It runs
// alone, since it measures memory.
func TestAFloodOfStrangersPushesOnlyItselfOut(t *testing.T) {
	const callers, begin = 400, "GET /v1/vms HTTP/1.1\r\nHost: a\r\n"
	var headers strings.Builder
	for n := range http.DefaultMaxHeaderValueCount - 1 {
		fmt.Fprintf(&headers, "%x:\n", n)
	}
	filler := strings.Repeat("x", httpd.HeaderBytesMax-100-headers.Len()) // a last line that has not ended
	d, server := make(door), httpd.NewServer(newServer(t).api, nil)
	server.ReadHeaderTimeout, server.IdleTimeout = time.Hour, time.Hour
	t.Cleanup(func() { _ = server.Close() })
	go func() { _ = server.Serve(d) }()
	served := func(who string, conn net.Conn) {
		t.Helper()
		_, _ = io.WriteString(conn, begin+"Authorization: Bearer "+httpd.FormatKey("root", secret)+"\r\n\r\n")
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s: got %v, %v", who, answer, err)
		}
		_ = answer.Body.Close()
	}
	known, slow := d.dial(t, "2001:db8::1"), d.dial(t, "192.0.2.1")
	served("who is known", known)
	before := live()
	for i := range callers {
		_, _ = io.WriteString(d.dial(t, fmt.Sprintf("2001:db8::%x", i)), begin+headers.String()+filler)
	}
	if more := live() - before; more > httpd.StrangersBytesMax {
		t.Errorf("%d strangers take %d MiB", callers, more>>20)
	}
	served("who was known before", known)
	served("a stranger from elsewhere", slow)
	served("a newcomer", d.dial(t, "2001:db8::1"))
	for i := range 2500 { // each takes less than whoever asks for something
		_, _ = io.WriteString(d.dial(t, fmt.Sprintf("2001:db8:1:%x::", i)), begin+headers.String()[:1000])
	}
	served("a newcomer among many addresses", d.dial(t, "192.0.2.2"))
}
