// Package renew carries the lease renewals of a node to the leader, and tells the node which of them were committed.
// Failover depends on that answer: see docs/failover.md.
package renew

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/link/lib/linkwatch"
)

// Service is the name of the tunnel service for leases: a line with a renewal each way, many times.
const Service = "renew"

const renewWait = 2 * time.Second // for the leader's answer to a renewal

// Cluster is what renewals need from this node's cluster.Server.
type Cluster interface {
	State() *fsm.FSM
	Self() cluster.Peer
	Leader() (leader cluster.Peer, ok bool)
	DialNode(ctx context.Context, id, proto string) (net.Conn, error)
}

// Control takes renewals while this node leads. Renew does not wait until they are committed.
type Control interface {
	Renew(in fsm.Renewal) error
}

// Config holds the dependencies of Renewals.
type Config struct {
	Cluster Cluster
	Control Control
}

// Renewals carries this node's lease renewals to whoever leads, over one
// connection for as long as the leader stays.
type Renewals struct {
	server  Cluster
	control Control

	mu     sync.Mutex // guards what follows
	leader string
	route  *Route
}

// New returns Renewals that connect at the first renewal. Register Serve as the tunnel service named Service.
func New(c Config) *Renewals {
	return &Renewals{server: c.Cluster, control: c.Control}
}

// renewAnswer is a line of the leader: which renewal of the node was committed last, or
// why it takes none.
type renewAnswer struct {
	Epoch uint64     `json:"epoch,omitzero"`
	Seq   uint64     `json:"seq,omitzero"`
	Error *api.Error `json:"error,omitzero"`
}

// Renew hands a renewal to the leader and waits until it is committed. This node's
// replica need not show it yet: after a start that can take seconds. It blocks for 2
// seconds at most.
func (r *Renewals) Renew(ctx context.Context, in fsm.Renewal) error {
	leader, ok := r.server.Leader()
	if !ok {
		return api.Errorf(api.CodeNoLeader, "the cluster has no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, renewWait)
	defer cancel()
	if leader.ID != r.server.Self().ID {
		return r.to(leader).Renew(ctx, in)
	}
	if err := r.control.Renew(in); err != nil {
		return err
	}
	return r.awaitStored(ctx, in)
}

// to is the way to that leader. The one to a former leader ends, and with it what waits there.
func (r *Renewals) to(leader cluster.Peer) *Route {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.route == nil || r.leader != leader.ID {
		if r.route != nil {
			r.route.Close()
		}
		r.leader, r.route = leader.ID, NewRoute(r.server.DialNode, leader.ID)
	}
	return r.route
}

// Close lets go of the connection.
func (r *Renewals) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.route != nil {
		r.route.Close()
		r.route = nil
	}
}

// awaitStored waits until this node's replica has the renewal, or can no longer get it.
func (r *Renewals) awaitStored(ctx context.Context, in fsm.Renewal) error {
	for {
		view := r.server.State().Read()
		lease := fsm.Leases.Get(view, in.Node)
		if lease == nil {
			return api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
		}
		if done, err := settles(renewAnswer{Epoch: lease.Epoch, Seq: lease.Seq}, in); done {
			return err
		}
		select {
		case <-fsm.Leases.WatchKey(view, in.Node):
		case <-ctx.Done():
			return errNotStored(in)
		}
	}
}

// settles reports whether what was committed last tells what became of a renewal.
func settles(last renewAnswer, in fsm.Renewal) (done bool, err error) {
	if last.Epoch > in.Epoch {
		return true, api.Errorf(api.CodeConflict, "the lease at epoch %d has expired", in.Epoch).On(api.KindNode, in.Node)
	}
	return last.Epoch == in.Epoch && last.Seq >= in.Seq, nil
}

func errNotStored(in fsm.Renewal) error {
	return api.Errorf(api.CodeUnknown, "the renewal was submitted but is not committed yet").On(api.KindNode, in.Node)
}

// Route is the way to one node that may lead. A connection there is made when
// it is needed, and again when it breaks.
type Route struct {
	dial    func(ctx context.Context) (net.Conn, error)
	open    context.Context // ends with close
	end     context.CancelFunc
	reading sync.WaitGroup

	mu      sync.Mutex // guards what follows, and who dials and writes
	conn    net.Conn
	lines   int           // that came over all connections
	last    renewAnswer   // that came over conn
	changed chan struct{} // closed with the next one, or when conn ends
}

// NewRoute leads to the node of that ID. It asks the replica for nothing: after a start
// that may not have the node yet.
func NewRoute(dial func(ctx context.Context, id, proto string) (net.Conn, error), id string) *Route {
	r := &Route{dial: func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(linkwatch.Control(ctx), id, cluster.ProtocolTunnel)
		if err != nil {
			return nil, err
		}
		if err := tunnel.Begin(ctx, conn, Service, nil); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}}
	r.open, r.end = context.WithCancel(context.Background())
	return r
}

// Renew hands a renewal over and waits until that node has said that it is committed.
func (r *Route) Renew(ctx context.Context, in fsm.Renewal) error {
	conn, lines, err := r.write(ctx, in)
	if err != nil {
		return err
	}
	for {
		r.mu.Lock()
		last, changed, ended := r.last, r.changed, r.conn != conn
		r.mu.Unlock()
		done, err := settles(last, in)
		switch {
		case done:
			return err
		case last.Error != nil:
			return last.Error
		case ended:
			return api.Errorf(api.CodeUnavailable, "the leader did not accept the renewal")
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				r.giveUp(conn, lines)
			}
			return errNotStored(in)
		}
	}
}

// giveUp ends a connection over which nothing came since there were so many lines: nobody may be
// there any more. A leader whose disk is slow answers late, and others still wait for that.
func (r *Route) giveUp(conn net.Conn, lines int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == conn && r.lines == lines {
		r.drop()
	}
}

// write sends a renewal, over a new connection if there is none, and tells how many lines
// had come before.
func (r *Route) write(ctx context.Context, in fsm.Renewal) (conn net.Conn, lines int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.open, cancel)()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open.Err() != nil {
		return nil, 0, api.Errorf(api.CodeNoLeader, "the leader has changed")
	}
	if r.conn == nil {
		conn, err := r.dial(ctx)
		if err != nil {
			return nil, 0, err
		}
		r.conn, r.last, r.changed = conn, renewAnswer{}, make(chan struct{})
		r.reading.Go(func() { r.read(conn) })
	}
	_ = r.conn.SetWriteDeadline(time.Now().Add(renewWait))
	if err := tunnel.WriteJSONLine(r.conn, in); err != nil {
		r.drop()
		return nil, 0, api.Errorf(api.CodeUnavailable, "the leader did not accept the renewal: %v", err)
	}
	return r.conn, r.lines, nil
}

// read takes in what the other node says, until the connection ends.
func (r *Route) read(conn net.Conn) {
	for {
		var answer renewAnswer
		err := tunnel.ReadJSONLine(conn, &answer)
		r.mu.Lock()
		if r.conn != conn {
			r.mu.Unlock()
			return
		}
		if err == nil {
			r.lines++
			r.last = answer
			close(r.changed)
			r.changed = make(chan struct{})
		}
		if err != nil || answer.Error != nil {
			r.drop()
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()
	}
}

// drop ends the connection, and whoever waits for an answer there. The caller holds r.mu.
func (r *Route) drop() {
	_ = r.conn.Close()
	r.conn = nil
	close(r.changed)
	r.changed = make(chan struct{})
}

// Close ends the connection, and waits until nobody reads from it.
func (r *Route) Close() {
	r.end()
	r.mu.Lock()
	if r.conn != nil {
		r.drop()
	}
	r.mu.Unlock()
	r.reading.Wait()
}

// Serve is the tunnel service that takes renewals, and tells which were
// committed. A node renews its own lease only.
func (r *Renewals) Serve(_ context.Context, peerID string, _ json.RawMessage) (func(context.Context, net.Conn), error) {
	name := ""
	for row := range fsm.Nodes.By(r.server.State().Read(), "id_of", peerID) {
		name = row.Name
	}
	if name == "" {
		return nil, api.Errorf(api.CodeNotFound, "the caller is not a cluster member").Do("send the request to the leader")
	}
	return func(ctx context.Context, conn net.Conn) {
		ctx, cancel := context.WithCancel(ctx)
		refused := make(chan error, 1)
		var reading sync.WaitGroup
		reading.Go(func() {
			defer cancel()
			for {
				var in fsm.Renewal
				if tunnel.ReadJSONLine(conn, &in) != nil {
					return
				}
				if err := r.takeRenewal(peerID, in); err != nil {
					refused <- err
					return
				}
			}
		})
		r.tellStored(ctx, conn, name, peerID)
		select {
		case err := <-refused:
			_ = conn.SetWriteDeadline(time.Now().Add(renewWait))
			_ = tunnel.WriteJSONLine(conn, renewAnswer{Error: api.AsError(err)})
		default:
		}
		_ = conn.Close() // ends the reader
		cancel()
		reading.Wait()
	}, nil
}

// tellStored tells a node which of its renewals was committed last, each time that there is a
// later one, until ctx ends or the connection does.
func (r *Renewals) tellStored(ctx context.Context, conn net.Conn, name, id string) {
	for told := (renewAnswer{}); ; {
		view := r.server.State().Read()
		if row := fsm.Nodes.Get(view, name); row == nil || row.ID != id {
			return // it was removed, and another one may have its name
		}
		if lease := fsm.Leases.Get(view, name); lease != nil {
			if now := (renewAnswer{Epoch: lease.Epoch, Seq: lease.Seq}); now != told {
				_ = conn.SetWriteDeadline(time.Now().Add(renewWait))
				if tunnel.WriteJSONLine(conn, now) != nil {
					return
				}
				told = now
			}
		}
		select {
		case <-fsm.Leases.WatchKey(view, name):
		case <-ctx.Done():
			return
		}
	}
}

func (r *Renewals) takeRenewal(peerID string, in fsm.Renewal) error {
	row := fsm.Nodes.Get(r.server.State().Read(), in.Node)
	if row == nil || row.ID != peerID {
		return api.Errorf(api.CodeForbidden, "node %s tried to renew the lease of %s", peerID, in.Node).Do("each node renews its own lease")
	}
	return r.control.Renew(in)
}

// AtAny hands a renewal to all of them, and returns once one has said that it is committed.
func AtAny(ctx context.Context, routes []*Route, in fsm.Renewal) error {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	answers := make(chan error, len(routes))
	for _, route := range routes {
		asked.Go(func() { answers <- route.Renew(ctx, in) })
	}
	err := error(api.Errorf(api.CodeNoLeader, "the cluster has no leader"))
	for range routes {
		if err = <-answers; err == nil {
			return nil
		}
	}
	return err
}
