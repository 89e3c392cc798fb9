package libvirt

import (
	"bytes"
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
	headSerialAt = 20
	headStatusAt = 24
)

// streamHeldMax bounds one packet and those that are held back, in bytes. It is libvirt's own
// limit of a packet, and more.
const streamHeldMax = 64 << 20

// oneStream is a connection whose last call has a stream. The library gets the call's reply, then the
// stream, and nothing after its end. The daemon keeps to none of that: it begins to send before it has
// replied, and goes on when both sides end the stream at once.
//
// go-libvirt takes the first packet of a call for its reply. And it hands each one over while it holds a
// lock, which a call that has stopped listening needs to leave: neither goes on, even when the connection
// is closed. For the same reason the writer that such a call is given must never fail.
type oneStream struct {
	net.Conn
	ready    bytes.Buffer // whole packets for the library
	held     bytes.Buffer // those of the stream, until its reply is there
	answered uint32       // the serial number of the last reply
	complete bool         // the stream's end was read, or a call has failed
}

// forOneStream is for dialWith.
func forOneStream(plain net.Conn) net.Conn { return &oneStream{Conn: plain} }

// Read implements io.Reader, for one caller at a time. After the stream it blocks until the
// connection ends.
func (s *oneStream) Read(p []byte) (int, error) {
	for s.ready.Len() == 0 {
		packet, err := readPacket(s.Conn, streamHeldMax-s.held.Len())
		if err != nil {
			return 0, err
		}
		s.sort(packet)
	}
	return s.ready.Read(p)
}

// sort passes a packet on, holds it back, or drops it.
func (s *oneStream) sort(packet []byte) {
	kind, serial := binary.BigEndian.Uint32(packet[headTypeAt:]), binary.BigEndian.Uint32(packet[headSerialAt:])
	status := binary.BigEndian.Uint32(packet[headStatusAt:])
	switch {
	case kind == socket.Reply && serial != s.answered:
		s.answered = serial
		s.ready.Write(packet)
		if status == socket.StatusOK {
			s.ready.Write(s.held.Bytes())
		} else {
			s.complete = true
		}
		s.held = bytes.Buffer{}
	case (kind == socket.Stream || kind == socket.Reply) && !s.complete:
		// A second reply ends the stream as well, and so does a packet that goes on and holds nothing.
		s.complete = status != socket.StatusContinue || len(packet) == headBytes
		if serial == s.answered {
			s.ready.Write(packet)
		} else {
			s.held.Write(packet)
		}
	}
}

// readPacket reads one whole packet of at most so many bytes.
func readPacket(r io.Reader, bytesMax int) ([]byte, error) {
	packet := make([]byte, headBytes)
	if _, err := io.ReadFull(r, packet); err != nil {
		return nil, err
	}
	length := int(binary.BigEndian.Uint32(packet))
	if length < headBytes || length > bytesMax {
		return nil, fmt.Errorf("libvirt sent a packet of %d bytes; expected %d to %d", length, headBytes, bytesMax)
	}
	packet = append(packet, make([]byte, length-headBytes)...)
	_, err := io.ReadFull(r, packet[headBytes:])
	return packet, err
}
