package libvirt_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// fakeDaemon answers what an adapter asks of libvirtd, in its protocol
// (virnetprotocol.x, remote_protocol.x), as far as tests need it, and counts.
type fakeDaemon struct {
	socket  string
	replies map[uint32][]byte // by procedure; an unknown one ends the connection
	refuses map[uint32][]byte // by procedure; see xdrError
	hasty   int               // packets of each stream that overtake its reply
	babbles int               // packets that follow the end of each stream

	mu       sync.Mutex // guards calls and pictures
	calls    map[uint32]int
	pictures [][]byte // of displays, one for each time that one is asked for
}

// Procedures.
const (
	procConnectOpen  = 1
	procDomainXML    = 14
	procDomainLookup = 24
	procAuthList     = 66
	procOpenConsole  = 201
	procScreenshot   = 211
	procDomainState  = 212
	procDomainsStats = 344
)

// Types and states of packets.
const (
	packetReply   = 1
	packetStream  = 3
	packetOK      = 0
	packetError   = 1
	packetGoesOn  = 2
	packetHeadLen = 28
)

func newFakeDaemon(t testing.TB) *fakeDaemon {
	t.Helper()
	d := &fakeDaemon{socket: filepath.Join(t.TempDir(), "s"), calls: map[uint32]int{},
		replies: map[uint32][]byte{procAuthList: xdrInts(1, 0), procConnectOpen: nil}}
	listener, err := net.Listen("unix", d.socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go d.serve(conn)
		}
	}()
	return d
}

// withGuest lets the daemon have a guest that runs, with a display, and returns an adapter for it.
func (d *fakeDaemon) withGuest(t *testing.T, stateDir string) (h *libvirt.Hypervisor, id string) {
	t.Helper()
	spec := fullSpec()
	spec.Graphics, spec.Video = api.GraphicsVNC, api.VideoVirtio
	text, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	parsed := uuid.MustParse(spec.ID)
	d.replies[procDomainLookup] = append(append(xdrString(nil, "guest"), parsed[:]...), xdrInts(1)...)
	d.replies[procDomainState] = xdrInts(1, 1) // running, booted
	d.replies[procDomainXML] = xdrString(nil, text)
	d.replies[procScreenshot] = append(xdrInts(1), xdrString(nil, "image/x-portable-pixmap")...)
	d.replies[procOpenConsole] = nil
	if h, err = libvirt.Open(libvirt.Config{Socket: d.socket, ClusterID: spec.ClusterID, StateDir: stateDir}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	return h, spec.ID
}

func (d *fakeDaemon) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for head := make([]byte, packetHeadLen); ; {
		if _, err := io.ReadFull(conn, head); err != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(head))-packetHeadLen); err != nil {
			return
		}
		procedure := binary.BigEndian.Uint32(head[12:])
		d.mu.Lock()
		d.calls[procedure]++
		reply, known := d.replies[procedure]
		refusal := d.refuses[procedure]
		if procedure == procEventRegister { // each subscription has a number of its own
			reply, known = xdrInts(uint32(d.calls[procedure])), true
		}
		d.mu.Unlock()
		if refusal != nil {
			if _, err := conn.Write(packet(head, packetReply, packetError, refusal)); err != nil {
				return
			}
			continue
		}
		if !known {
			return
		}
		stream := d.stream(head, procedure)
		out := bytes.Join(slices.Insert(stream, min(d.hasty, len(stream)), packet(head, packetReply, packetOK, reply)), nil)
		if _, err := conn.Write(out); err != nil {
			return
		}
	}
}

// stream is what a call gets beside its reply: what there is, and the end as libvirtd says it.
func (d *fakeDaemon) stream(head []byte, procedure uint32) (packets [][]byte) {
	var content []byte
	switch procedure {
	case procScreenshot:
		content = d.nextPicture()
	case procOpenConsole:
		content = []byte("login: ")
	default:
		return nil
	}
	for part := range slices.Chunk(content, 4) {
		packets = append(packets, packet(head, packetStream, packetGoesOn, part))
	}
	packets = append(packets, packet(head, packetStream, packetGoesOn, nil))
	return append(packets, slices.Repeat([][]byte{packet(head, packetStream, packetOK, nil)}, d.babbles)...)
}

// packet answers the call that came with head.
func packet(head []byte, kind, status uint32, payload []byte) []byte {
	out := append([]byte{}, head...)
	binary.BigEndian.PutUint32(out, uint32(len(head)+len(payload)))
	binary.BigEndian.PutUint32(out[16:], kind)
	binary.BigEndian.PutUint32(out[24:], status)
	return append(out, payload...)
}

func (d *fakeDaemon) nextPicture() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.pictures) == 0 {
		return nil
	}
	next := d.pictures[0]
	d.pictures = d.pictures[1:]
	return next
}

func (d *fakeDaemon) total() (calls int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.calls {
		calls += n
	}
	return calls
}

func xdrInts(values ...uint32) (out []byte) {
	for _, v := range values {
		out = binary.BigEndian.AppendUint32(out, v)
	}
	return out
}

func xdrString(out []byte, s string) []byte {
	out = append(binary.BigEndian.AppendUint32(out, uint32(len(s))), s...)
	for len(out)%4 != 0 {
		out = append(out, 0)
	}
	return out
}

// xdrError is an error of libvirt, by its number in virterror.h.
func xdrError(number uint32, message string) []byte {
	return append(xdrString(xdrInts(number, 0, 1), message), xdrInts(2)...)
}

// param is one typed parameter: uint64 or string.
type param struct {
	name  string
	value any
}

func xdrParams(out []byte, params []param) []byte {
	out = binary.BigEndian.AppendUint32(out, uint32(len(params)))
	for _, p := range params {
		out = xdrString(out, p.name)
		switch v := p.value.(type) {
		case uint64:
			out = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(out, 4), v)
		case string:
			out = xdrString(binary.BigEndian.AppendUint32(out, 7), v)
		}
	}
	return out
}

// statsReply answers with what each guest has used.
func statsReply(ids []string, params func(i int) []param) []byte {
	out := binary.BigEndian.AppendUint32(nil, uint32(len(ids)))
	for i, id := range ids {
		parsed := uuid.MustParse(id)
		out = append(xdrString(out, "default.vm-"+id), parsed[:]...)
		out = binary.BigEndian.AppendUint32(out, uint32(i+1))
		out = xdrParams(out, params(i))
	}
	return out
}
