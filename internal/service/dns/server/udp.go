package server

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"runtime"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

const (
	receiveBufferBytes = 1 << 20 // the kernel drops queries beyond this, or beyond net.core.rmem_max
	requestBytesMax    = 4096    // a longer datagram is cut off, and gets FORMERR
	batchMin           = 4
	batchMax           = 32
	controlBytesMax    = 128
	yieldEvery         = 256 // requests, after which a busy worker lets other goroutines run
)

type udpSocket struct {
	conn    *net.UDPConn
	address netip.AddrPort
}

func listenUDP(network string, address netip.AddrPort) (*udpSocket, error) {
	conn, err := net.ListenUDP(network, net.UDPAddrFromAddrPort(address))
	if err != nil {
		return nil, err
	}
	_ = conn.SetReadBuffer(receiveBufferBytes) // the default size works too
	switch address.Addr() {
	case netip.IPv4Unspecified():
		err = ipv4.NewPacketConn(conn).SetControlMessage(ipv4.FlagDst, true)
	case netip.IPv6Unspecified():
		err = ipv6.NewPacketConn(conn).SetControlMessage(ipv6.FlagDst, true)
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	return &udpSocket{conn: conn, address: address}, nil
}

// udpWorker receives and sends datagrams in batches, because system calls cost far more than answers.
type udpWorker struct {
	handler
	socket              *udpSocket
	batches             *ipv4.PacketConn // its batch calls also work on an IPv6 socket
	sources             sourceCache
	requests, responses [batchMax]ipv4.Message
}

func (s *Server) serveUDP(socket *udpSocket) {
	w := &udpWorker{handler: handler{server: s}, socket: socket, batches: ipv4.NewPacketConn(socket.conn),
		sources: sourceCache{is4: socket.address.Addr().Is4()}}
	for i := range batchMax {
		w.requests[i] = ipv4.Message{Buffers: [][]byte{make([]byte, requestBytesMax)}, OOB: make([]byte, controlBytesMax)}
		w.responses[i].Buffers = make([][]byte, 1)
	}
	size := batchMin // follows the load, because preparing an unused buffer costs time too
	for handled := 0; ; {
		n, err := w.batches.ReadBatch(w.requests[:size], 0)
		if err != nil {
			if !s.pause() {
				return
			}
			continue
		}
		w.serveBatch(w.requests[:n])
		size = min(max(2*n, batchMin), batchMax)
		handled += n
		if handled >= yieldEvery {
			handled = 0
			runtime.Gosched()
		}
	}
}

func (w *udpWorker) serveBatch(requests []ipv4.Message) {
	ready := 0
	for i := range requests {
		if w.serveDatagram(&requests[i], &w.responses[ready]) {
			ready++
		}
	}
	for unsent := w.responses[:ready]; len(unsent) > 0; {
		sent, _ := w.batches.WriteBatch(unsent, 0)
		unsent = unsent[max(sent, 1):] // a response that cannot be sent is skipped, and its client retries
	}
}

// serveDatagram reports whether it has filled in the response.
func (w *udpWorker) serveDatagram(request, response *ipv4.Message) bool {
	s := w.server
	defer s.recoverPanic()
	client, _ := request.Addr.(*net.UDPAddr)
	source := w.sources.replyControl(request.OOB[:request.NN])
	result := w.handle(request.Buffers[0][:request.N], client.AddrPort())
	if p := result.pending; p != nil {
		to := client.AddrPort()
		s.running.Go(func() { _, _, _ = w.socket.conn.WriteMsgUDPAddrPort(s.complete(p), source, to) })
	}
	response.Buffers[0] = append(response.Buffers[0][:0], result.response...)
	response.OOB = source
	response.Addr = client
	return result.response != nil
}

// sourceCache lets a wildcard socket respond from the address that was queried, because clients ignore any other source.
type sourceCache struct {
	is4             bool
	received, reply []byte
}

// replyControl converts the control message of a request into that of its response. The result is never modified.
func (c *sourceCache) replyControl(received []byte) []byte {
	if bytes.Equal(received, c.received) {
		return c.reply
	}
	c.received = append(c.received[:0], received...)
	c.reply = nil
	var v4 ipv4.ControlMessage
	var v6 ipv6.ControlMessage
	if c.is4 && v4.Parse(received) == nil {
		c.reply = (&ipv4.ControlMessage{Src: v4.Dst}).Marshal()
	} else if !c.is4 && v6.Parse(received) == nil {
		c.reply = (&ipv6.ControlMessage{Src: v6.Dst}).Marshal()
	}
	return c.reply
}
