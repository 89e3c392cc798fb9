package libvirt

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/debvisor/debvisor/api"
)

// qmpSession speaks the QEMU machine protocol, to a monitor or to a guest agent. It reads at most monitorMax bytes.
type qmpSession struct {
	out io.Writer
	in  *bufio.Reader
}

// qmpRefusal is an error that the other side returned.
type qmpRefusal struct {
	Description string `json:"desc"`
}

func (e *qmpRefusal) Error() string { return api.CleanText(e.Description, api.LabelValueLengthMax) }

var errQMPTooLarge = errors.New("the response is too large")

// failingReader returns its error.
type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

func newQMPSession(in io.Reader, out io.Writer) *qmpSession {
	in = io.MultiReader(in, failingReader{io.ErrUnexpectedEOF})
	limited := io.MultiReader(io.LimitReader(in, monitorMax), failingReader{errQMPTooLarge})
	return &qmpSession{out: out, in: bufio.NewReader(limited)}
}

// dialQEMU connects to a socket of QEMU, which serves one client at a time and has a short backlog.
func dialQEMU(ctx context.Context, path string) (net.Conn, error) {
	for {
		socket, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
		if !errors.Is(err, syscall.EAGAIN) || pauseFor(ctx, xenPollEvery) != nil {
			return socket, err
		}
	}
}

// qmpTriesMax bounds the attempts to begin a session. QEMU may drop a client that closely follows another.
const qmpTriesMax = 5

func droppedByQEMU(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// withQMP runs a session until ctx ends, and closes the socket.
func withQMP(ctx context.Context, socket net.Conn, use func(*qmpSession) error) error {
	defer func() { _ = socket.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stop()
	return use(newQMPSession(socket, socket))
}

func (s *qmpSession) send(command string, arguments any) error {
	return json.NewEncoder(s.out).Encode(struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
	}{command, arguments})
}

// ask runs a command. It skips greetings and events. result may be nil.
func (s *qmpSession) ask(command string, arguments, result any) error {
	if err := s.send(command, arguments); err != nil {
		return err
	}
	for {
		line, err := s.in.ReadBytes('\n')
		if err != nil {
			return err
		}
		var response struct {
			Return json.RawMessage `json:"return"`
			Error  *qmpRefusal     `json:"error"`
		}
		malformed := json.Unmarshal(line, &response) != nil
		switch {
		case !malformed && response.Error != nil:
			return response.Error
		case !malformed && response.Return == nil:
			continue
		case malformed || result != nil && json.Unmarshal(response.Return, result) != nil:
			return fmt.Errorf("the response to %s is malformed", command)
		}
		return nil
	}
}

// agentDelimiter resets the guest agent's parser, and precedes its response to guest-sync-delimited.
const agentDelimiter = 0xff

// synchronize discards what earlier sessions left in a guest agent's channel.
func (s *qmpSession) synchronize(token int64) error {
	if _, err := s.out.Write([]byte{agentDelimiter}); err != nil {
		return err
	}
	if err := s.send("guest-sync-delimited", map[string]int64{"id": token}); err != nil {
		return err
	}
	for {
		line, err := s.in.ReadBytes('\n')
		if err != nil {
			return err
		}
		var response struct {
			Return int64 `json:"return"`
		}
		line = line[bytes.LastIndexByte(line, agentDelimiter)+1:]
		if json.Unmarshal(line, &response) == nil && response.Return == token {
			return nil
		}
	}
}

// withXenQEMU runs a session on the monitor of a Xen guest's QEMU. use must be safe to repeat.
func (h *Hypervisor) withXenQEMU(ctx context.Context, f *found, use func(*qmpSession) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for try := 1; ; try++ {
		socket, err := h.dialXenSocket(ctx, f, xenMonitorSocket)
		if err != nil {
			return err
		}
		err = withQMP(ctx, socket, func(s *qmpSession) error {
			if err := s.ask("qmp_capabilities", nil, nil); err != nil {
				return err
			}
			return use(s)
		})
		if err == nil {
			return nil
		}
		if !droppedByQEMU(err) || try == qmpTriesMax || pauseFor(ctx, xenPollEvery) != nil {
			return api.Errorf(api.CodeUnavailable, "QEMU: %v", err).On(api.KindVM, f.xml.Name)
		}
	}
}

func (h *Hypervisor) askXenQEMU(ctx context.Context, f *found, command string, arguments, result any) error {
	return h.withXenQEMU(ctx, f, func(s *qmpSession) error { return s.ask(command, arguments, result) })
}
