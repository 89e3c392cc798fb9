// Package linkwatch probes the two links to each other node, and routes connections through one that works.
//
// A link counts as lost only by comparison: the other link has answered several probes since its last answer. A dead
// peer or a stalled process therefore changes no route, and at most one of the two links is lost at a time.
package linkwatch

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Link is one of the two ways to a peer.
type Link int

// The links, in order of preference.
const (
	Primary Link = iota
	Fallback
)

// String returns "primary" or "fallback".
func (l Link) String() string { return [...]string{"primary", "fallback"}[l] }

func (l Link) other() Link { return Fallback - l }

// Peer is a node that shares both links with this one.
type Peer struct {
	Name      string    `json:"name"`
	Addresses [2]string `json:"addresses"` // host:port, by Link
	Voters    int       `json:"voters"`    // how many of the two nodes vote
}

// Config holds the dependencies of a Monitor.
type Config struct {
	Tick   time.Duration // between two probes of voters; the unit of the other times
	Logger hclog.Logger
	// Dial opens a TCP connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// DialEcho opens an authenticated connection to Echo on the node of that ID.
	DialEcho func(ctx context.Context, id, address string) (net.Conn, error)
}

// Monitor is safe for concurrent use. Without peers it runs no goroutine, and uses only the primary link.
type Monitor struct {
	config Config
	probes sync.WaitGroup

	mu     sync.Mutex        // guards the routes and their paths
	routes map[string]*route // by node ID
}

// New returns a Monitor without peers.
func New(config Config) *Monitor {
	return &Monitor{config: config, routes: map[string]*route{}}
}

// SetPeers replaces the probed peers. The keys are node IDs.
func (m *Monitor) SetPeers(peers map[string]Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range peers {
		m.routeTo(id)
	}
	for id, r := range m.routes {
		peer := peers[id]
		moved := peer.Addresses != r.Addresses
		r.Peer = peer
		if !moved {
			continue
		}
		r.reset()
		if r.probed() {
			ctx, cancel := context.WithCancel(context.Background())
			r.stopProbes = cancel
			m.probes.Go(func() { m.probe(ctx, id, Primary, peer.Addresses[Primary]) })
			m.probes.Go(func() { m.probe(ctx, id, Fallback, peer.Addresses[Fallback]) })
		}
	}
}

// Close ends the probes, and waits for them.
func (m *Monitor) Close() {
	m.SetPeers(nil)
	m.probes.Wait()
}

// routeTo also creates routes without a fallback link, whose connections must be known once they get one.
// The caller holds m.mu.
func (m *Monitor) routeTo(id string) *route {
	if m.routes[id] == nil {
		m.routes[id] = newRoute()
	}
	return m.routes[id]
}
