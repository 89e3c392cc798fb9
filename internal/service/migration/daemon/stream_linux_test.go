package daemon

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
)

func TestANodeFindsItsAddressInTheMigrationNetwork(t *testing.T) {
	t.Parallel()
	own := []net.Addr{
		&net.IPNet{IP: net.ParseIP("192.0.2.1"), Mask: net.CIDRMask(24, 32)},
		&net.IPNet{IP: net.ParseIP("10.9.0.1"), Mask: net.CIDRMask(24, 32)},
		&net.IPNet{IP: net.ParseIP("fd09::1"), Mask: net.CIDRMask(64, 128)},
	}
	for _, c := range []struct{ subnet, bound, want string }{
		{"10.9.0.0/24", "[::]:7443", "10.9.0.1:7443"},
		{"10.9.0.7/24", "0.0.0.0:7443", "10.9.0.1:7443"},
		{"fd09::/64", "[::]:7443", "[fd09::1]:7443"},
		{"10.9.0.0/24", "10.9.0.1:1", "10.9.0.1:1"},
		{"10.9.0.0/24", "192.0.2.1:7443", ""},
		{"10.8.0.0/24", "[::]:7443", ""},
	} {
		got, err := addressIn(netip.MustParsePrefix(c.subnet), netip.MustParseAddrPort(c.bound), own)
		if (err != nil) != (c.want == "") || err == nil && got.String() != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

type countedConn struct {
	net.Conn
	written atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.written.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// TestACompressedStreamDeliversEachWriteAtOnce would deadlock if a write waited for the next one.
func TestACompressedStreamDeliversEachWriteAtOnce(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	wire := &countedConn{Conn: near}
	source, err := compressing(wire)
	if err != nil {
		t.Fatal(err)
	}
	target, err := decompressing(far)
	if err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, 300<<10)
	_, _ = rand.Read(noise)
	for _, sent := range [][]byte{{'x'}, bytes.Repeat([]byte("page"), 1<<20), noise, {'y'}} {
		var writer errgroup.Group
		writer.Go(func() error {
			_, err := source.Write(sent)
			return err
		})
		got := make([]byte, len(sent)+1)
		n, err := io.ReadAtLeast(target, got, len(sent))
		if err := errors.Join(err, writer.Wait()); err != nil || !bytes.Equal(got[:n], sent) {
			t.Fatalf("sent %d bytes and received %d others: %v", len(sent), n, err)
		}
	}
	if n := wire.written.Load(); n > 1<<20 {
		t.Errorf("%d bytes were sent", n)
	}
	_ = source.Close()
	if _, err := target.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ends with %v", err)
	}
}
