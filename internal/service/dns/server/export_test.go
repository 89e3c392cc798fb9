package server

import (
	"net"
	"net/netip"
)

// Datagram handles a UDP request from any client address. It does not recover from a panic.
func (s *Server) Datagram(message []byte, client string) []byte {
	h := &handler{server: s}
	result := h.handle(message, netip.AddrPortFrom(netip.MustParseAddr(client), 4000))
	if result.pending != nil {
		return s.complete(result.pending)
	}
	return result.response
}

// Connect returns an unbuffered TCP connection from any client address.
func (s *Server) Connect(client string) net.Conn {
	near, far := net.Pipe()
	s.admit(far, netip.AddrPortFrom(netip.MustParseAddr(client), 4000))
	return near
}
