package locks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/nfsrevoke"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/share/lib/netmount"
	"github.com/debvisor/debvisor/internal/service/share/lib/nfs4"
)

const (
	revokeAgain = 30 * time.Second // the pause after a failed attempt, in which the VM waits as it would without one
	requestsMax = 64               // more are dropped, and their VMs ask again
)

// Agent is the node's place in the cluster.
type Agent interface {
	// Propose commits an entry in the node's name, and returns a refusal as its error.
	Propose(context.Context, fsm.Entry) (fsm.Outcome, error)
}

// revocation is the request of a VM that has failed over, and is about to start.
type revocation struct {
	pool     *api.Pool
	mount    netmount.Mount
	volumeID string
	lost     *api.Recovery
}

func (e *Engine) request(r revocation) {
	select {
	case e.requests <- r:
	default:
	}
}

// Run revokes locks, and ends the heartbeats that no pool needs, until ctx ends. The state must be current. It makes one attempt at a
// time for each node and pool.
func (e *Engine) Run(ctx context.Context, agent Agent) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer panics.Catch(ctx)
	changed := e.followPools()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			changed = e.followPools()
		case r := <-e.requests:
			key := r.lost.From + "/" + r.pool.Name
			if _, busy := e.revoking.LoadOrStore(key, true); busy {
				continue
			}
			panics.Go(ctx, &attempts, func() {
				defer e.revoking.Delete(key)
				e.consider(ctx, agent, r)
			})
		}
	}
}

func (e *Engine) followPools() <-chan struct{} {
	view := e.State()
	if err := e.stopHeartbeats(view); err != nil {
		e.Logger.Warn("cannot stop a heartbeat", "error", err)
	}
	return fsm.Pools.Watch(view)
}

func (e *Engine) consider(ctx context.Context, agent Agent, r revocation) {
	view := e.State()
	node := fsm.Nodes.Get(view, r.lost.From)
	self := fsm.Nodes.Get(view, e.Node)
	server, err := r.mount.Server()
	if err != nil || node == nil || self == nil || node.Epoch != r.lost.FromEpoch || !mayRevoke(view, node, r.pool) {
		return
	}
	if node.PoolMount(r.pool.Name).NFSClient == r.mount.Client() { // this node may not have reported its identifier yet
		return
	}
	log := e.Logger.With("node", node.Name, "pool", r.pool.Name)
	if !node.ConfirmedOff {
		observe := func() (bool, error) { return silent(r.pool, node, self) }
		stopped, err := e.silences.Do(ctx, heartbeatOf(r.pool, node), nfsrevoke.Observation+answerTimeout, observe)
		if !stopped {
			log.Debug("a failed node may still reach the NFS server", "error", err)
			return
		}
	}
	if !e.locked(r.pool, r.volumeID) {
		return
	}
	if err := e.revoke(ctx, agent, server, r.pool, node, self); err != nil {
		log.Warn("cannot revoke the NFS locks of a failed node; waiting for them to expire", "error", err)
		select {
		case <-ctx.Done():
		case <-time.After(revokeAgain):
		}
		return
	}
	log.Info("revoked the NFS locks of a failed node")
}

// mayRevoke spares the leader the attempts that it would refuse, and those that can gain nothing.
func mayRevoke(view *fsm.View, node *api.Node, pool *api.Pool) bool {
	done := func(r api.LockRevocation) bool {
		return r.Epoch == node.Epoch && r.Pool == pool.Name && !r.EndedAt.IsZero() && r.Error == ""
	}
	if node.Lease != api.NodeFenced || slices.ContainsFunc(node.Revocations, done) {
		return false
	}
	return nfsrevoke.Obstacle(node, pool, node.ConfirmedOff, fsm.Nodes.All(view)) == ""
}

func (e *Engine) revoke(ctx context.Context, agent Agent, server nfs4.Server, pool *api.Pool, node, self *api.Node) error {
	attempt := fsm.NodeRevocation{Node: node.Name, Epoch: node.Epoch, Pool: pool.Name, By: self.Name, ByEpoch: self.Epoch,
		Silent: !node.ConfirmedOff}
	within, cancel := context.WithTimeout(ctx, nfsrevoke.AttemptMax)
	defer cancel()
	if _, err := agent.Propose(within, fsm.BeginRevocation.Entry(attempt)); err != nil {
		return err
	}
	outcome := server.End(within, node.PoolMount(pool.Name).NFSClient)
	if outcome != nil {
		attempt.Error = outcome.Error()
	}
	within, cancel = context.WithTimeout(ctx, nfsrevoke.AttemptMax)
	defer cancel()
	if _, err := agent.Propose(within, fsm.EndRevocation.Entry(attempt)); err != nil {
		e.Logger.Warn("cannot record the end of an attempt to revoke NFS locks", "node", node.Name, "pool", pool.Name, "error", err)
	}
	return outcome
}
