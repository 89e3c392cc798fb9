package cluster

import "net"

// ServeAlso treats the connections of another listener like those of the node's port. It blocks until the caller closes the listener.
func (s *Server) ServeAlso(listener net.Listener) { s.mux.accept(listener) }

// Certifies reports whether the node's current certificate is valid for a host name or address.
func (s *Server) Certifies(host string) bool { return s.cert.Load().Leaf.VerifyHostname(host) == nil }
