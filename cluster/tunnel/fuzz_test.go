package tunnel

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// monologue is a connection whose other end has said everything.
type monologue struct {
	net.Conn // nil: nothing else is asked of it
	in       *bytes.Reader
	out      bytes.Buffer
}

func (h *monologue) Read(p []byte) (int, error)      { return h.in.Read(p) }
func (h *monologue) Write(p []byte) (int, error)     { return h.out.Write(p) }
func (h *monologue) Close() error                    { return nil }
func (h *monologue) SetDeadline(time.Time) error     { return nil }
func (h *monologue) SetReadDeadline(time.Time) error { return nil }
func (h *monologue) RemoteAddr() net.Addr            { return &net.TCPAddr{} }

// FuzzRequestsOfTunnels: a tunnel is opened by one short line that says which, and its
// service gets every byte behind that line and none before.
func FuzzRequestsOfTunnels(f *testing.F) {
	for _, seed := range []string{
		"{\"service\":\"image\",\"argument\":{\"id\":\"x\"}}\nGET", "{\"service\":\"image\"}{\"service\":\"console\"}\n", "{\"service\":1}\n", "null\n", "\n\n", "", "{",
		"{\"service\":\"" + strings.Repeat("x", HeaderMax) + "\"}\n", strings.Repeat("[", HeaderMax-1) + "\n",
		"{\"SERVICE\":\"status\",\"argument\":null}\n\x00",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, said []byte) {
		conn := &monologue{in: bytes.NewReader(said)}
		line, rest, whole := bytes.Cut(said, []byte("\n"))
		open := func(_ context.Context, _ net.Conn, in Request) (func(context.Context, net.Conn), error) {
			if !whole || len(line) > HeaderMax || !json.Valid(line) || len(in.Argument) > len(line) {
				t.Fatalf("%q opened %+v", said, in)
			}
			return func(_ context.Context, c net.Conn) {
				if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, rest) {
					t.Fatalf("%q: the service heard %q, %v", said, got, err)
				}
			}, nil
		}
		serveTunnel(t.Context(), conn, hclog.NewNullLogger(), open)
	})
}

// FuzzPiecesOfATransfer: what arrives in pieces is what was sent, and a transfer that ends
// before its last piece is none.
func FuzzPiecesOfATransfer(f *testing.F) {
	for _, seed := range []string{"", "\x00\x00\x00\x00", "\x00\x00\x00\x02ab\x00\x00\x00\x00c", "\x00\x00\x00\x02a", "\xff\xff\xff\xff", "\x00\x00\x00\x01a\x00\x00"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		got, err := io.ReadAll(&pieceReader{conn: &monologue{in: bytes.NewReader(sent)}})
		var want []byte
		left, ended := sent, false
		for len(left) >= 4 && !ended {
			n := int(binary.BigEndian.Uint32(left))
			if left = left[4:]; n > len(left) || n > pieceBytesMax {
				break
			}
			want, left, ended = append(want, left[:n]...), left[n:], n == 0
		}
		if (err == nil) != ended || errors.Is(err, io.EOF) || ended && !bytes.Equal(got, want) {
			t.Fatalf("%q: got %q, %v, want %q, whole: %v", sent, got, err, want, ended)
		}
	})
}
