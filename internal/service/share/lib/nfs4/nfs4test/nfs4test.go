// Package nfs4test is an NFS 4.1 server that knows only clients and their sessions. It answers as Linux does, or as FreeBSD does.
package nfs4test

import (
	"crypto/rand"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"sync"
)

// Statuses with which a test can have the server refuse.
const (
	Permission = 1
	Delay      = 10008
)

const (
	noEntry    = 2
	stale      = 10022
	notSame    = 10027
	badSession = 10052
)

// Server listens on loopback.
type Server struct {
	listener net.Listener

	mu        sync.Mutex        // guards below
	sessions  map[string]string // by identifier; its client is confirmed
	pending   map[string]string // identifiers by client ID
	refusals  map[uint32][]uint32
	keepState bool
	rule      Rule
	named     map[string]int // how often each identifier was in an EXCHANGE_ID
}

// Rule is how a server treats an update of a known client with a false verifier.
type Rule int

// The rules.
const (
	Linux     Rule = iota // refuses it, and changes nothing
	FreeBSD               // takes it for a restart, and ends the client's sessions at once (nfsrv_setclient)
	Deceptive             // refuses it as Linux does, and ends the sessions anyway
)

// Start returns a server that knows the given clients.
func Start(clients ...string) (*Server, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &Server{listener: listener, sessions: map[string]string{}, pending: map[string]string{}, refusals: map[uint32][]uint32{},
		named: map[string]int{}}
	for _, client := range clients {
		s.sessions[client] = original
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go s.serve(conn)
		}
	}()
	return s, nil
}

const original = "the first session"

// Close stops accepting connections.
func (s *Server) Close() { _ = s.listener.Close() }

// Address is the server's IP:port.
func (s *Server) Address() string { return s.listener.Addr().String() }

// Holds reports whether a client that was given to Start still has its state.
func (s *Server) Holds(client string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[client] == original
}

// Follow changes the server's rule.
func (s *Server) Follow(rule Rule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rule = rule
}

// Named returns how often each identifier was sent to the server.
func (s *Server) Named() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.named)
}

// Records counts the confirmed and unconfirmed clients that were not given to Start.
func (s *Server) Records() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pending)
}

// Refuse answers the next call of an operation with a status.
func (s *Server) Refuse(op, status uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusals[op] = append(s.refusals[op], status)
}

// KeepState makes the server accept every session, also that of a client which has restarted.
func (s *Server) KeepState() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepState = true
}

func (s *Server) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for {
		var mark uint32
		if binary.Read(conn, binary.BigEndian, &mark) != nil {
			return
		}
		call := make([]byte, uint16(mark))
		if _, err := io.ReadFull(conn, call); err != nil {
			return
		}
		_, compound := opaque(call[28:]) // the credential
		_, compound = opaque(compound[8:])
		op := binary.BigEndian.Uint32(compound[8:])
		status, result := s.do(op, compound[12:])
		reply, _ := binary.Append(call[:4:4], binary.BigEndian, []uint32{1, 0, 0, 0, 0, status, 0, 1, op, status})
		reply = append(reply, result...)
		if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, 1<<31|uint32(len(reply))), reply...)); err != nil {
			return
		}
	}
}

func opaque(data []byte) (value string, rest []byte) {
	length := binary.BigEndian.Uint32(data)
	return string(data[4 : 4+length]), data[4+(length+3)/4*4:]
}

func (s *Server) do(op uint32, args []byte) (status uint32, result string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if refusals := s.refusals[op]; len(refusals) > 0 {
		s.refusals[op] = refusals[1:]
		return refusals[0], ""
	}
	switch op {
	case 42: // EXCHANGE_ID
		return s.exchange(opaque(args[8:]))
	case 43: // CREATE_SESSION
		identifier, known := s.pending[string(args[:8])]
		if !known {
			return stale, ""
		}
		s.sessions[identifier] = rand.Text()[:16]
		return 0, s.sessions[identifier]
	case 53: // SEQUENCE
		for _, session := range s.sessions {
			if session == string(args[:16]) || s.keepState {
				return 0, ""
			}
		}
		return badSession, ""
	case 57: // DESTROY_CLIENTID
		delete(s.pending, string(args[:8]))
	}
	return 0, ""
}

func (s *Server) exchange(identifier string, flags []byte) (status uint32, result string) {
	s.named[identifier]++
	switch update := flags[0]&0x40 != 0; {
	case update && s.sessions[identifier] == "":
		return noEntry, ""
	case update && s.rule == Linux:
		return notSame, ""
	case update && s.rule == Deceptive:
		delete(s.sessions, identifier)
		return notSame, ""
	case s.rule == FreeBSD:
		delete(s.sessions, identifier)
	}
	id := rand.Text()[:8]
	s.pending[id] = identifier
	return 0, id + "\x00\x00\x00\x01"
}
