package libvirt

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/digitalocean/go-libvirt/socket"
)

// The head of a packet, as in virnetprotocol.x of libvirt: seven numbers of four bytes.
const (
	headBytes    = 28
	headTypeAt   = 16
	headStatusAt = 24
)

// oneStream is a connection whose last call has a stream. It keeps from the library what the daemon
// sends after that stream's end, as it does when both sides end it at once.
//
// go-libvirt hands a packet to its call while it holds a lock, and a call that has stopped listening
// needs that lock to leave: neither goes on, even when the connection is closed. For the same reason the
// writer that such a call is given must never fail.
type oneStream struct {
	net.Conn
	in    *bufio.Reader
	left  int  // bytes of the packet that is being passed on
	ended bool // that packet, or one before it, ends the stream
}

// forOneStream is for dialWith.
func forOneStream(plain net.Conn) net.Conn {
	return &oneStream{Conn: plain, in: bufio.NewReader(plain)}
}

// Read implements io.Reader, for one caller at a time. After the stream it blocks until the
// connection ends.
func (s *oneStream) Read(p []byte) (int, error) {
	if s.left == 0 {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	n, err := s.in.Read(p[:min(len(p), s.left)])
	s.left -= n
	return n, err
}

// next looks at the packet that comes next, and leaves it to be read.
func (s *oneStream) next() error {
	if s.ended {
		if _, err := io.Copy(io.Discard, s.in); err != nil {
			return err
		}
		return io.EOF
	}
	head, err := s.in.Peek(headBytes)
	if err != nil {
		return err
	}
	length := int(binary.BigEndian.Uint32(head))
	if length < headBytes {
		return fmt.Errorf("libvirt sent a packet of %d bytes", length)
	}
	kind, status := binary.BigEndian.Uint32(head[headTypeAt:]), binary.BigEndian.Uint32(head[headStatusAt:])
	// libvirtd also ends a stream with a packet that goes on and holds nothing.
	s.left, s.ended = length, kind == socket.Stream && (status != socket.StatusContinue || length == headBytes)
	return nil
}
