package cluster

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/link/lib/linkwatch"
)

const (
	protocolLink       = "debvisor-link" // probes of the primary and the fallback link
	probesPerHeartbeat = 10
	saveLinksRetry     = 10 * time.Second
)

// savedLinks is the content of fileLinks. A node that starts while its primary link is down needs the fallback
// addresses before it has a state, because it applies its log only after it has heard from a leader.
type savedLinks struct {
	Index uint64                    `json:"index"` // of the state that the peers are from
	Peers map[string]linkwatch.Peer `json:"peers"`
}

// Links chooses between the primary and the fallback link to each node. It is for debvisor's own services.
func (s *Server) Links() *linkwatch.Monitor { return s.dialer.links }

// openLinks starts probing the peers that the former process knew.
func (s *Server) openLinks() {
	s.dialer.links = linkwatch.New(linkwatch.Config{
		Tick:   s.cfg.Timing.Heartbeat / probesPerHeartbeat,
		Logger: s.logger.Named("link"),
		Dial:   s.cfg.Dial,
		DialEcho: func(ctx context.Context, id, address string) (net.Conn, error) {
			return s.dialer.dial(ctx, id, address, protocolLink)
		},
	})
	s.echo = s.mux.listen(protocolLink)
	err := s.dir.readJSON(fileLinks, &s.savedLinks)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.logger.Warn("cannot read the fallback addresses; waiting for the cluster's state", "file", fileLinks)
		s.savedLinks = savedLinks{}
	}
	s.Links().SetPeers(s.savedLinks.Peers)
}

// answerProbes returns when the port is closed.
func (s *Server) answerProbes(context.Context) {
	var echoes sync.WaitGroup
	defer echoes.Wait()
	for {
		conn, err := s.echo.Accept()
		if err != nil {
			return
		}
		echoes.Go(func() { linkwatch.Echo(conn) })
	}
}

// followLinks keeps the probes and fileLinks up to date. It ignores states that are older than the file.
func (s *Server) followLinks(ctx context.Context) {
	if s.state.Wait(ctx, s.savedLinks.Index) != nil {
		return
	}
	for {
		view := s.state.Read()
		current := savedLinks{Index: view.Index(), Peers: linkPeers(view, s.identity.NodeID)}
		s.Links().SetPeers(current.Peers)
		var retry <-chan time.Time
		if err := s.saveLinks(current); err != nil {
			s.logger.Warn("cannot save the fallback addresses", "error", err)
			retry = time.After(saveLinksRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-fsm.Nodes.Watch(view):
		case <-fsm.Configs.Watch(view):
		}
	}
}

func (s *Server) saveLinks(current savedLinks) error {
	if maps.Equal(current.Peers, s.savedLinks.Peers) {
		return nil
	}
	if err := s.dir.writeJSON(fileLinks, current); err != nil {
		return err
	}
	s.savedLinks = current
	return nil
}

// linkPeers returns the nodes that share the fallback network with the node of that ID.
func linkPeers(view *fsm.View, id string) map[string]linkwatch.Peer {
	self := nodeRow(view, id)
	if fsm.FallbackAddress(view, self) == "" {
		return nil
	}
	peers := map[string]linkwatch.Peer{}
	for n := range fsm.Nodes.All(view) {
		fallback := fsm.FallbackAddress(view, n)
		if n.ID == id || fallback == "" {
			continue
		}
		peer := linkwatch.Peer{Name: n.Name, Addresses: [2]string{n.Address, fallback}}
		if self.Voter {
			peer.Voters++
		}
		if n.Voter {
			peer.Voters++
		}
		peers[n.ID] = peer
	}
	return peers
}

// dialRouted is dial through the link that works. address is the node's primary one.
func (d *dialer) dialRouted(ctx context.Context, id, address, proto string) (net.Conn, error) {
	if proto != ProtocolTunnel {
		ctx = linkwatch.Control(ctx)
	}
	routed := *d
	routed.tcp = func(ctx context.Context, address string) (net.Conn, error) { return d.links.Dial(ctx, id, address) }
	return routed.dial(ctx, id, address, proto)
}

// pastSwitch repeats a Raft call for its own connection and each pooled one that a switch of links has closed.
// Raft would spend a heartbeat on each of them, and lose its leadership. It tolerates duplicate messages.
func pastSwitch(call func() error) error {
	err := call()
	for range raftPool + 1 {
		if !linkSwitched(err) {
			break
		}
		err = call()
	}
	return err
}

// codecError is an error of Raft's message encoding, which errors.Is cannot unwrap.
type codecError interface {
	error
	Cause() error
}

func linkSwitched(err error) bool {
	if wrapped, ok := errors.AsType[codecError](err); ok {
		err = wrapped.Cause()
	}
	return errors.Is(err, linkwatch.ErrSwitched)
}
