package nfs4

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
)

// Numbers of ONC RPC (RFC 5531), and of the NFS program in it.
const (
	rpcVersion   = 2
	rpcReply     = 1
	authSys      = 1
	lastFragment = 1 << 31

	nfsProgram   = 100003
	nfsVersion   = 4
	procCompound = 1
)

const (
	replyBytesMax = 64 << 10

	// Some servers accept only clients on a privileged port. Linux takes its own from the same range.
	firstPort = 665
	portCount = 1024 - firstPort
	portTries = 8
)

var errMalformed = errors.New("the NFS server sent a malformed reply")

// message is data in XDR (RFC 4506).
type message []byte

func (m message) words(values ...uint32) message {
	for _, v := range values {
		m = binary.BigEndian.AppendUint32(m, v)
	}
	return m
}

func (m message) fixed(data []byte) message { return append(m, data...) }

func (m message) opaque(data []byte) message {
	return m.words(uint32(len(data))).fixed(data).fixed(make([]byte, -len(data)&3))
}

// reader decodes XDR. After the end of its data, it returns zeros and is short.
type reader struct {
	data  []byte
	short bool
}

func (r *reader) word() uint32 {
	if len(r.data) < 4 {
		r.short = true
		return 0
	}
	value := binary.BigEndian.Uint32(r.data)
	r.data = r.data[4:]
	return value
}

func (r *reader) skipOpaque() {
	length := (uint64(r.word()) + 3) &^ 3
	if length > uint64(len(r.data)) {
		r.short = true
		return
	}
	r.data = r.data[length:]
}

// conn sends one operation at a time.
type conn struct {
	tcp   *net.TCPConn
	minor uint32
	xid   uint32
}

// connect returns a connection that ends with ctx, or when done is called.
func (s Server) connect(ctx context.Context) (c *conn, done func(), err error) {
	tcp, err := dial(ctx, s.Address)
	if err != nil {
		return nil, nil, fmt.Errorf("connect to the NFS server: %w", err)
	}
	end := func() {
		_ = tcp.SetLinger(0) // the kernel must not deliver a request after its caller has given up
		_ = tcp.Close()
	}
	stop := context.AfterFunc(ctx, end)
	done = func() {
		stop()
		end()
	}
	return &conn{tcp: tcp, minor: s.Minor, xid: rand.Uint32()}, done, nil // #nosec G404 -- it only matches replies to calls
}

func dial(ctx context.Context, address string) (*net.TCPConn, error) {
	for try := 0; ; try++ {
		var dialer net.Dialer
		if try < portTries {
			dialer.LocalAddr = &net.TCPAddr{Port: firstPort + rand.IntN(portCount)} // #nosec G404 -- any free port will do
		}
		c, err := dialer.DialContext(ctx, "tcp", address)
		if err == nil {
			return c.(*net.TCPConn), nil
		}
		if try == portTries || ctx.Err() != nil {
			return nil, err
		}
	}
}

// call sends a COMPOUND of one operation as root, which is how Linux manages its lease. It returns the operation's result.
func (c *conn) call(op uint32, args message) ([]byte, error) {
	c.xid++
	credential := message{}.words(0).opaque([]byte("debvisor")).words(0, 0, 0)
	call := message{}.words(c.xid, 0, rpcVersion, nfsProgram, nfsVersion, procCompound)
	call = call.words(authSys).opaque(credential).words(0, 0)
	call = call.opaque(nil).words(c.minor, 1, op).fixed(args)
	if _, err := c.tcp.Write(message{}.words(lastFragment | uint32(len(call))).fixed(call)); err != nil {
		return nil, fmt.Errorf("write to the NFS server: %w", err)
	}
	record, err := readRecord(c.tcp)
	if err != nil {
		return nil, fmt.Errorf("read from the NFS server: %w", err)
	}
	return parseReply(record, c.xid, op)
}

func readRecord(r io.Reader) ([]byte, error) {
	r = io.LimitReader(r, replyBytesMax)
	var record bytes.Buffer
	for {
		var mark uint32
		if err := binary.Read(r, binary.BigEndian, &mark); err != nil {
			return nil, err
		}
		if _, err := io.CopyN(&record, r, int64(mark&^lastFragment)); err != nil {
			return nil, err
		}
		if mark&lastFragment != 0 {
			return record.Bytes(), nil
		}
	}
}

func parseReply(record []byte, xid, op uint32) ([]byte, error) {
	r := reader{data: record}
	if r.word() != xid || r.word() != rpcReply {
		return nil, errMalformed
	}
	if denied := r.word(); denied != 0 {
		return nil, errors.New("the NFS server does not accept calls with sec=sys")
	}
	r.word() // the flavor of the verifier
	r.skipOpaque()
	if rejected := r.word(); rejected != 0 {
		return nil, fmt.Errorf("the NFS server rejected the call with RPC status %d", rejected)
	}
	if code := r.word(); code != 0 {
		return nil, status(code)
	}
	r.skipOpaque() // the tag
	if r.word() != 1 || r.word() != op || r.word() != 0 || r.short {
		return nil, errMalformed
	}
	return r.data, nil
}
