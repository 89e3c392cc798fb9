package server

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"runtime"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

const (
	receiveBufferBytes = 1 << 20 // the kernel drops queries beyond this, or beyond net.core.rmem_max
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

func (s *Server) serveUDP(socket *udpSocket) {
	message := make([]byte, wire.MessageBytesMax)
	for s.ctx.Err() == nil {
		s.receive(socket, message)
	}
}

// receive answers datagrams until the server closes. After a panic it returns, and its handler is discarded.
func (s *Server) receive(socket *udpSocket, message []byte) {
	defer s.recoverPanic()
	h := &handler{server: s}
	sources := sourceCache{is4: socket.address.Addr().Is4()}
	control := make([]byte, controlBytesMax)
	for count := 1; ; count++ {
		n, controlBytes, _, client, err := socket.conn.ReadMsgUDPAddrPort(message, control)
		if err != nil {
			if !s.pause() {
				return
			}
			continue
		}
		source := sources.replyControl(control[:controlBytes])
		result := h.handle(message[:n], client)
		if p := result.pending; p != nil {
			s.running.Go(func() { socket.send(s.complete(p), source, client) })
		} else if result.response != nil {
			socket.send(result.response, source, client)
		}
		if count%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

func (u *udpSocket) send(response, control []byte, client netip.AddrPort) {
	_, _, _ = u.conn.WriteMsgUDPAddrPort(response, control, client) // the client retries, as after any lost datagram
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
