//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// tunnelBetween is both ends of a tunnel between two nodes.
func tunnelBetween(t *testing.T) (from, to net.Conn) {
	t.Helper()
	c := start(t, 2, nil)
	a, b := c.nodes[0], c.nodes[1]
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, err := b.Tunnel().Accept()
		if err == nil {
			accepted <- conn
		}
	}()
	c.eventually("the row is here", func() bool { return fsm.Nodes.Get(a.State().Read(), b.name) != nil })
	from, err := a.DialNode(t.Context(), b.Self().ID, cluster.ProtocolTunnel)
	if err != nil {
		t.Fatal(err)
	}
	to = <-accepted
	t.Cleanup(func() { _ = from.Close(); _ = to.Close() })
	return from, to
}

// TestTunnelsCarryEveryByteBothWays writes pieces of all sizes, from several
// goroutines in turn, in both directions at once.
func TestTunnelsCarryEveryByteBothWays(t *testing.T) {
	t.Parallel()
	a, b := tunnelBetween(t)
	const total = 24 << 20
	var all sync.WaitGroup
	for i, way := range [][2]net.Conn{{a, b}, {b, a}} {
		sums := make(chan [32]byte, 1)
		all.Go(func() {
			dice := rand.New(rand.NewPCG(uint64(i), 7))
			content := make([]byte, total)
			for at := range content {
				content[at] = byte(dice.Uint32())
			}
			sums <- sha256.Sum256(content)
			for rest := content; len(rest) > 0; {
				piece := rest[:min(len(rest), 1+dice.IntN([]int{20, 16 << 10, 17 << 10, 600 << 10}[dice.IntN(4)]))]
				if _, err := way[0].Write(piece); err != nil {
					t.Error(err)
					return
				}
				rest = rest[len(piece):]
			}
		})
		all.Go(func() {
			_ = way[1].SetReadDeadline(time.Now().Add(patience))
			got := make([]byte, total)
			if _, err := io.ReadFull(way[1], got); err != nil {
				t.Error(err)
			}
			if want := <-sums; sha256.Sum256(got) != want {
				t.Error("what arrived is not what was sent")
			}
		})
	}
	all.Wait()
}

// TestTunnelsAnswerAtOnce: nothing is kept back once a write has returned.
func TestTunnelsAnswerAtOnce(t *testing.T) {
	t.Parallel()
	a, b := tunnelBetween(t)
	for _, size := range []int{1, 100, 16 << 10, 16<<10 + 1, 256 << 10, 1<<20 + 3} {
		sent := bytes.Repeat([]byte{byte(size)}, size)
		wrote := make(chan error, 1)
		go func() {
			_, err := a.Write(sent)
			wrote <- err
		}()
		_ = b.SetReadDeadline(time.Now().Add(patience))
		got := make([]byte, size)
		if _, err := io.ReadFull(b, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("of %d bytes: %v", size, err)
		}
		if err := <-wrote; err != nil {
			t.Fatal(err)
		}
	}
}

// calls counts the writes and reads of a connection.
type calls struct {
	net.Conn
	writes, reads atomic.Int64
}

func (c *calls) Write(p []byte) (int, error) { c.writes.Add(1); return c.Conn.Write(p) }
func (c *calls) Read(p []byte) (int, error)  { c.reads.Add(1); return c.Conn.Read(p) }

// TestTunnelsGatherRecords: a mebibyte is 64 records, and takes a few writes.
func TestTunnelsGatherRecords(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	counted := &calls{Conn: near}
	a, b := cluster.Streams(t, counted, far)
	defer func() { _ = a.Close(); _ = b.Close() }()
	const size = 1 << 20
	before := counted.writes.Load()
	done := make(chan error, 1)
	go func() {
		_, err := a.Write(make([]byte, size))
		done <- err
	}()
	if _, err := io.ReadFull(b, make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if n := counted.writes.Load() - before; n > 8 {
		t.Errorf("%d writes for a mebibyte, want at most 8", n)
	}
}

// TestABrokenTunnelStaysBroken: after an error nothing is written any more, since
// records are missing.
func TestABrokenTunnelStaysBroken(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	a, b := cluster.Streams(t, near, far)
	defer func() { _ = b.Close() }()
	_ = a.SetWriteDeadline(time.Now().Add(20 * time.Millisecond)) // nobody reads
	if _, err := a.Write(make([]byte, 1<<20)); err == nil {
		t.Fatal("a mebibyte was written to nobody")
	}
	_ = a.SetWriteDeadline(time.Time{})
	if _, err := a.Write([]byte("more")); err == nil {
		t.Error("it goes on behind a gap")
	}
}

// BenchmarkTunnel is a stream in pieces as migrations write them, over loopback.
func BenchmarkTunnel(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	far, err := l.Accept()
	if err != nil {
		b.Fatal(err)
	}
	from, to := cluster.Streams(b, near, far)
	piece := make([]byte, 256<<10)
	b.SetBytes(int64(len(piece)))
	done := make(chan error, 1)
	go func() {
		_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{to}, make([]byte, len(piece)))
		done <- err
	}()
	for b.Loop() {
		if _, err := from.Write(piece); err != nil {
			b.Fatal(err)
		}
	}
	_ = from.Close()
	if err := <-done; err != nil {
		b.Fatal(err)
	}
}
