package cluster

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// addresses remembers where nodes said that they listen now, until their rows
// say so too. A node that moved is not reached by its leader and so cannot
// know the state that it would need to register its new address.
type addresses struct {
	mu   sync.Mutex // guards byID
	byID map[string]movedTo
}

type movedTo struct {
	address  string
	revision uint64 // of the row that it overrides
}

// learn notes the address of a node that proved its identity.
func (a *addresses) learn(v *fsm.View, id, address string) {
	if address == "" {
		return
	}
	n := nodeRow(v, id)
	a.mu.Lock()
	defer a.mu.Unlock()
	if n == nil || n.Address == address || len(address) > api.TextLengthMax {
		delete(a.byID, id)
		return
	}
	if a.byID == nil {
		a.byID = map[string]movedTo{}
	}
	a.byID[id] = movedTo{address, n.Modified}
}

func (a *addresses) of(v *fsm.View, id string) (string, bool) {
	a.mu.Lock()
	m, ok := a.byID[id]
	a.mu.Unlock()
	if !ok {
		return "", false
	}
	n := nodeRow(v, id)
	return m.address, n != nil && n.Modified == m.revision
}

// mayListen is where a node may be: where this one knows it, where Raft's configuration has
// it (empty: it has not), and at its hints. Between a start and the first entry that is applied either may be the
// older one.
func (s *Server) mayListen(id string, listed raft.ServerAddress) (at []string) {
	if p, ok := s.known(id); ok {
		at = append(at, p.Address)
	}
	for _, address := range append([]string{plainAddress(string(listed))}, s.hints.of(id)...) {
		if address != "" && !slices.Contains(at, address) {
			at = append(at, address)
		}
	}
	return at
}

// listedAt is the address of a node in Raft's configuration; empty: it is no member.
func (s *Server) listedAt(id string) raft.ServerAddress {
	for _, m := range s.raft.GetConfiguration().Configuration().Servers {
		if string(m.ID) == id {
			return m.Address
		}
	}
	return ""
}

// whereTo names a member, and where it may listen, for streams.Dial. Raft calls it from its own
// loops: of Raft it may ask nothing that waits for them.
func (s *Server) whereTo(id raft.ServerID, listed raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(strings.Join(append([]string{string(id)}, s.mayListen(string(id), listed)...), " "))
}

// DialNode connects to a node for one protocol, with both certificates
// verified. It is for RPC and tunnels; Raft and gossip dial by themselves.
func (s *Server) DialNode(ctx context.Context, id, proto string) (net.Conn, error) {
	at := s.mayListen(id, s.listedAt(id))
	if len(at) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "its address is not known").On(api.KindNode, id)
	}
	return s.dialer.dialAny(ctx, id, at, proto)
}

// DialNodeAt connects to the node of that ID at another of its addresses.
func (s *Server) DialNodeAt(ctx context.Context, id, address, proto string) (net.Conn, error) {
	return s.dialer.dial(ctx, id, address, proto)
}

// DialAddress connects to whatever node of this cluster listens at an address,
// for gossip.
func (s *Server) DialAddress(ctx context.Context, address, proto string) (net.Conn, error) {
	return s.dialer.dial(ctx, "", address, proto)
}

// listed is how Raft's configuration gets to have the address of a member. It takes no address
// twice, and another member may have had this one, or be said to: with a zero before the port it
// is the same for whoever dials it, and another one for Raft.
func (s *Server) listed(p Peer) raft.ServerAddress {
	address, servers := p.Address, s.raft.GetConfiguration().Configuration().Servers
	for slices.ContainsFunc(servers, func(m raft.Server) bool { return string(m.ID) != p.ID && string(m.Address) == address }) {
		port := strings.LastIndexByte(address, ':') + 1
		address = address[:port] + "0" + address[port:]
	}
	return raft.ServerAddress(address)
}

// plainAddress is an address without what listed may have put into it.
func plainAddress(address string) string {
	port := strings.LastIndexByte(address, ':') + 1
	return address[:port] + strings.TrimLeft(address[port:], "0")
}
