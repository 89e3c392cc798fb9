package daemon

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/internal/service/vmimport"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// The receiver sends two replies as JSON lines: when the volumes are prepared, and at the end. Between them, the sender sends
// frames, each a JSON line and then its bytes.

const (
	bufferBytes     = 64 << 10
	repliesBytesMax = 1 << 20
	stallMax        = 2 * progress.StallLimit // for the receiver to take data or to reply; it ends a stalled flush itself
	outcomeWait     = 5 * time.Second
)

type frame struct {
	Type    string `json:"type"`
	Name    string `json:"name,omitzero"` // ID of the volume, or part of the firmware
	Offset  int64  `json:"offset,omitzero"`
	Percent int    `json:"percent,omitzero"`
	Bytes   int    `json:"bytes"`
}

const (
	frameExtent   = "extent"
	framePosition = "position"
	frameFirmware = "firmware"
	frameFinish   = "finish"
)

type reply struct {
	Position []byte     `json:"position,omitzero"`
	Error    *api.Error `json:"error,omitzero"`
}

// sender implements vmimport.Volumes.
type sender struct {
	conn     net.Conn
	node     string
	out      *bufio.Writer
	replies  *json.Decoder
	position []byte
	ended    chan struct{} // closed once outcome is set
	outcome  error
}

func send(ctx context.Context, conn net.Conn, node string, fill fillFunc) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s := &sender{conn: conn, node: node, out: bufio.NewWriterSize(conn, bufferBytes), ended: make(chan struct{}),
		replies: json.NewDecoder(io.LimitReader(conn, repliesBytesMax))}
	_ = conn.SetReadDeadline(time.Now().Add(stallMax))
	var err error
	s.position, err = s.readReply()
	if err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Time{})
	go func() {
		defer close(s.ended)
		_, s.outcome = s.readReply()
		if s.outcome != nil {
			cancel(s.outcome)
		}
	}()
	err = fill(ctx, s)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	cancel(nil)
	<-s.ended
	return err
}

func (s *sender) lost(err error) error {
	if err == nil {
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "the connection to node %s was lost: %v", s.node, err)
}

func (s *sender) readReply() (position []byte, err error) {
	var r reply
	if err := s.replies.Decode(&r); err != nil {
		return nil, s.lost(err)
	}
	if r.Error != nil {
		return nil, r.Error
	}
	return r.Position, nil
}

func (s *sender) writeFrame(f frame, p []byte) error {
	_ = s.conn.SetWriteDeadline(time.Now().Add(stallMax))
	f.Bytes = len(p)
	if err := tunnel.WriteJSONLine(s.out, f); err != nil {
		return s.lost(err)
	}
	if _, err := s.out.Write(p); err != nil || f.Type == frameExtent {
		return s.lost(err)
	}
	return s.lost(s.out.Flush())
}

func (s *sender) Position() []byte { return s.position }

func (s *sender) Write(volumeID string, offset int64, p []byte) error {
	return s.writeFrame(frame{Type: frameExtent, Name: volumeID, Offset: offset}, p)
}

func (s *sender) Reached(_ context.Context, position []byte, percent int) error {
	return s.writeFrame(frame{Type: framePosition, Percent: percent}, position)
}

func (s *sender) Finish(_ context.Context, firmware map[string][]byte) error {
	for part, content := range firmware {
		if err := s.writeFrame(frame{Type: frameFirmware, Name: part}, content); err != nil {
			return err
		}
	}
	if err := s.writeFrame(frame{Type: frameFinish}, nil); err != nil {
		return err
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(stallMax))
	<-s.ended
	return s.outcome
}

func receive(ctx context.Context, conn net.Conn, to vmimport.Volumes) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := tunnel.WriteJSONLine(conn, reply{Position: to.Position()}); err != nil {
		return err
	}
	in := bufio.NewReaderSize(conn, bufferBytes)
	buffer := make([]byte, vmsource.ExtentBytesMax)
	firmware := map[string][]byte{}
	for {
		f, p, err := readFrame(in, buffer)
		switch {
		case err != nil:
		case f.Type == frameExtent:
			err = to.Write(f.Name, f.Offset, p)
		case f.Type == framePosition:
			err = to.Reached(ctx, p, f.Percent)
		case f.Type == frameFirmware && (f.Name == api.FirmwareVariables || f.Name == api.FirmwareTPM):
			firmware[f.Name] = p
		case f.Type == frameFinish:
			return to.Finish(ctx, firmware)
		default:
			err = api.Errorf(api.CodeUnavailable, "unknown frame %.32q", f.Type).Do("upgrade this node")
		}
		if err != nil {
			return err
		}
	}
}

// readFrame reads an extent into buffer, and anything else into a new slice.
func readFrame(in io.Reader, buffer []byte) (f frame, p []byte, err error) {
	if err := tunnel.ReadJSONLine(in, &f); err != nil {
		return f, nil, err
	}
	if f.Bytes < 0 || f.Bytes > vmsource.StateBytesMax {
		return f, nil, api.Errorf(api.CodeLimit, "a frame has %d bytes", f.Bytes)
	}
	if f.Type != frameExtent || f.Bytes > len(buffer) {
		buffer = make([]byte, f.Bytes)
	}
	_, err = io.ReadFull(in, buffer[:f.Bytes])
	return f, buffer[:f.Bytes], err
}

// sendOutcome also waits for the sender to close, because closing with unread data would reset the connection and lose the reply.
func sendOutcome(conn net.Conn, err error) {
	_ = conn.SetDeadline(time.Now().Add(outcomeWait))
	if tunnel.WriteJSONLine(conn, reply{Error: api.AsError(err)}) == nil {
		_, _ = io.Copy(io.Discard, conn)
	}
}
