package main

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/supervise"
)

const renewWait = 2 * time.Second // for the leader's answer to a renewal

// renewals carries this node's lease renewals to whoever leads, over one
// connection for as long as the leader stays.
type renewals struct {
	node *node

	mu     sync.Mutex // guards what follows
	leader string
	route  *renewalRoute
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
func (r *renewals) Renew(ctx context.Context, in fsm.Renewal) error {
	leader, ok := r.node.server.Leader()
	if !ok {
		return api.Errorf(api.CodeNoLeader, "nobody leads")
	}
	ctx, cancel := context.WithTimeout(ctx, renewWait)
	defer cancel()
	if leader.ID != r.node.server.Self().ID {
		return r.to(leader).Renew(ctx, in)
	}
	if err := r.node.control.Renew(in); err != nil {
		return err
	}
	return r.node.awaitStored(ctx, in)
}

// to is the way to that leader. The one to a former leader ends, and with it what waits there.
func (r *renewals) to(leader cluster.Peer) *renewalRoute {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.route == nil || r.leader != leader.ID {
		if r.route != nil {
			r.route.close()
		}
		r.leader, r.route = leader.ID, newRenewalRoute(r.node.server.DialNode, leader.ID)
	}
	return r.route
}

// close lets go of the connection.
func (r *renewals) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.route != nil {
		r.route.close()
		r.route = nil
	}
}

// awaitStored waits until this node's replica has the renewal, or can no longer get it.
func (n *node) awaitStored(ctx context.Context, in fsm.Renewal) error {
	for {
		view := n.server.State().Read()
		lease := fsm.Leases.Get(view, in.Node)
		if lease == nil {
			return api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, in.Node)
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
		return true, api.Errorf(api.CodeConflict, "the lease at epoch %d has ended", in.Epoch).On(api.KindNode, in.Node)
	}
	return last.Epoch == in.Epoch && last.Seq >= in.Seq, nil
}

func errNotStored(in fsm.Renewal) error {
	return api.Errorf(api.CodeUnknown, "the renewal was handed over and is not stored yet").On(api.KindNode, in.Node)
}

// renewalRoute is the way to one node that may lead. A connection there is made when
// it is needed, and again when it breaks.
type renewalRoute struct {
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

// newRenewalRoute leads to the node of that ID. It asks the replica for nothing: after a start
// that may not have the node yet.
func newRenewalRoute(dial func(ctx context.Context, id, proto string) (net.Conn, error), id string) *renewalRoute {
	r := &renewalRoute{dial: func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(ctx, id, cluster.ProtocolTunnel)
		if err != nil {
			return nil, err
		}
		if err := beginTunnel(ctx, conn, tunnelRenew, nil); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}}
	r.open, r.end = context.WithCancel(context.Background())
	return r
}

// Renew hands a renewal over and waits until that node has said that it is committed.
func (r *renewalRoute) Renew(ctx context.Context, in fsm.Renewal) error {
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
			return api.Errorf(api.CodeUnavailable, "the leader did not take the renewal")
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
func (r *renewalRoute) giveUp(conn net.Conn, lines int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == conn && r.lines == lines {
		r.drop()
	}
}

// write sends a renewal, over a new connection if there is none, and tells how many lines
// had come before.
func (r *renewalRoute) write(ctx context.Context, in fsm.Renewal) (conn net.Conn, lines int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.open, cancel)()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open.Err() != nil {
		return nil, 0, api.Errorf(api.CodeNoLeader, "another node leads")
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
	if err := writeJSONLine(r.conn, in); err != nil {
		r.drop()
		return nil, 0, api.Errorf(api.CodeUnavailable, "the leader did not take the renewal: %v", err)
	}
	return r.conn, r.lines, nil
}

// read takes in what the other node says, until the connection ends.
func (r *renewalRoute) read(conn net.Conn) {
	for {
		var answer renewAnswer
		err := readJSONLine(conn, &answer)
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
func (r *renewalRoute) drop() {
	_ = r.conn.Close()
	r.conn = nil
	close(r.changed)
	r.changed = make(chan struct{})
}

// close ends the connection, and waits until nobody reads from it.
func (r *renewalRoute) close() {
	r.end()
	r.mu.Lock()
	if r.conn != nil {
		r.drop()
	}
	r.mu.Unlock()
	r.reading.Wait()
}

// serveRenewals is the tunnel service that takes renewals, and tells which were
// committed. A node renews its own lease only.
func (n *node) serveRenewals(_ context.Context, peerID string, _ json.RawMessage) (func(context.Context, net.Conn), error) {
	name := ""
	for row := range fsm.Nodes.By(n.server.State().Read(), "id_of", peerID) {
		name = row.Name
	}
	if name == "" {
		return nil, api.Errorf(api.CodeNotFound, "the caller is not a member").Do("ask the leader")
	}
	return func(ctx context.Context, conn net.Conn) {
		ctx, cancel := context.WithCancel(ctx)
		refused := make(chan error, 1)
		var reading sync.WaitGroup
		reading.Go(func() {
			defer cancel()
			for {
				var in fsm.Renewal
				if readJSONLine(conn, &in) != nil {
					return
				}
				if err := n.takeRenewal(peerID, in); err != nil {
					refused <- err
					return
				}
			}
		})
		n.tellStored(ctx, conn, name, peerID)
		select {
		case err := <-refused:
			_ = conn.SetWriteDeadline(time.Now().Add(renewWait))
			_ = writeJSONLine(conn, renewAnswer{Error: api.AsError(err)})
		default:
		}
		_ = conn.Close() // ends the reader
		cancel()
		reading.Wait()
	}, nil
}

// tellStored tells a node which of its renewals was committed last, each time that there is a
// later one, until ctx ends or the connection does.
func (n *node) tellStored(ctx context.Context, conn net.Conn, name, id string) {
	for told := (renewAnswer{}); ; {
		view := n.server.State().Read()
		if row := fsm.Nodes.Get(view, name); row == nil || row.ID != id {
			return // it was removed, and another one may have its name
		}
		if lease := fsm.Leases.Get(view, name); lease != nil {
			if now := (renewAnswer{Epoch: lease.Epoch, Seq: lease.Seq}); now != told {
				_ = conn.SetWriteDeadline(time.Now().Add(renewWait))
				if writeJSONLine(conn, now) != nil {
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

func (n *node) takeRenewal(peerID string, in fsm.Renewal) error {
	row := fsm.Nodes.Get(n.server.State().Read(), in.Node)
	if row == nil || row.ID != peerID {
		return api.Errorf(api.CodeForbidden, "node %s renewed the lease of %s", peerID, in.Node).Do("each node renews its own lease")
	}
	return n.control.Renew(in)
}

// votersFile is where a process of this node tells the next one at whom to renew its lease;
// empty: the node has no supervisor, and no guest waits for that.
func (c *nodeConfig) votersFile() string {
	if !c.supervised() {
		return ""
	}
	return filepath.Join(c.RunDir, "voters.json")
}

// holdLease renews the lease of a former process of this node while the state is read from
// disk. Who leads is not known yet: all voters are asked.
func (n *node) holdLease(ctx context.Context, o cluster.Opening) {
	times, _, err := n.config.times()
	if err != nil || !n.config.supervised() {
		return // openMachine says what is wrong
	}
	if supervise.ClaimedBy(n.config.RunDir) != o.Self.ID {
		return // no process of this node has run since the host was started
	}
	claim, err := supervise.Claim(n.config.RunDir, o.Self.ID)
	if err != nil {
		return // openMachine says what is wrong
	}
	defer func() { _ = claim.Close() }()
	n.hold = func(ctx context.Context) { n.renewAtVoters(ctx, o, times.Renew) }
	n.hold(ctx)
}

// holdLeaseAgain goes on with what holdLease did, if anything, until end is called: on a busy
// machine it takes a second to put the API together. The machine is claimed by then.
func (n *node) holdLeaseAgain() (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var held sync.WaitGroup
	if n.hold != nil {
		held.Go(func() { n.hold(ctx) })
	}
	return func() { cancel(); held.Wait() }
}

func (n *node) renewAtVoters(ctx context.Context, o cluster.Opening, every time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	supervisor := supervise.NewClient(filepath.Join(n.config.RunDir, supervise.SocketName))
	var connected sync.WaitGroup
	connected.Go(func() { _ = supervisor.Run(ctx) })
	defer connected.Wait()
	defer cancel()
	routes := make([]*renewalRoute, 0, len(o.Voters))
	for _, id := range o.Voters {
		route := newRenewalRoute(o.Dial, id)
		defer route.close()
		routes = append(routes, route)
	}
	agent.HoldLease(ctx, agent.Hold{Name: o.Self.Name, Supervisor: supervisor, Every: every, Elapsed: supervise.Boottime,
		Renew: func(ctx context.Context, in fsm.Renewal) error { return renewAtAny(ctx, routes, in) }})
}

// renewAtAny hands a renewal to all of them, and returns once one has said that it is committed.
func renewAtAny(ctx context.Context, routes []*renewalRoute, in fsm.Renewal) error {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	answers := make(chan error, len(routes))
	for _, route := range routes {
		asked.Go(func() { answers <- route.Renew(ctx, in) })
	}
	err := error(api.Errorf(api.CodeNoLeader, "nobody leads"))
	for range routes {
		if err = <-answers; err == nil {
			return nil
		}
	}
	return err
}
