package remote

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// The first byte of an answer to Message.Next.
const (
	streamContinues = 0
	streamEnds      = 1
)

// stream is the node's side of a File.Stream.
type stream struct {
	files    *Files
	name     string
	received bytes.Buffer
	ended    bool
}

// Read returns no bytes if the client's source has none yet.
func (s *stream) Read(p []byte) (int, error) {
	if s.received.Len() == 0 && s.ended {
		s.received = bytes.Buffer{}
		return 0, io.EOF
	}
	if s.received.Len() == 0 {
		if err := <-s.files.ask(Message{Next: &Range{File: s.name}}, s.receive); err != nil {
			return 0, err
		}
	}
	return copy(p, s.received.Next(len(p))), nil
}

func (s *stream) receive(r io.Reader) error {
	if _, err := s.received.ReadFrom(r); err != nil { // the connection limits it to MessageBytesMax
		return err
	}
	status, err := s.received.ReadByte()
	if err != nil || status > streamEnds {
		return errors.New("the client's answer does not begin with 0 or 1")
	}
	s.ended = status == streamEnds
	return nil
}

func serveNext(ctx context.Context, conn *websocket.Conn, f vmsource.Content, r *Range, buffer []byte) error {
	source, ok := f.(vmsource.OneWay)
	if !ok {
		return notOffered(r)
	}
	buffer[0] = streamContinues
	n, err := source.Stream.Read(buffer[1:])
	if err == io.EOF { //nolint:errorlint // a wrapped EOF is that of a connection
		buffer[0] = streamEnds
	} else if err != nil {
		return err
	}
	return lost(conn.Write(ctx, websocket.MessageBinary, buffer[:1+n]))
}
