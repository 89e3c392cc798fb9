package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/nfsrevoke"
)

const (
	// revocationsMax is how many attempts a node's row keeps: one for each pool and surviving node.
	revocationsMax = 256
	// revocationMax is how long an attempt without an outcome counts as in progress. Its node gives up much sooner.
	revocationMax = 3 * nfsrevoke.AttemptMax
)

// NodeRevocation is the body of node.revoke_begin and node.revoke_end.
type NodeRevocation struct {
	Node    string `json:"node"` // that has failed
	Epoch   uint64 `json:"epoch"`
	Pool    string `json:"pool"`
	By      string `json:"by"`
	ByEpoch uint64 `json:"by_epoch"`
	Silent  bool   `json:"silent,omitzero"` // at the beginning: the node's heartbeat on the server has stopped
	Error   string `json:"error,omitzero"`  // at the end: why the attempt failed
}

func (in NodeRevocation) is(r api.LockRevocation) bool {
	return r.Epoch == in.Epoch && r.Pool == in.Pool && r.By == in.By
}

// BeginRevocation permits one attempt to end the state of a fenced node on the NFS server of a pool. That node cannot register, and
// so starts nothing there, until the attempt has ended.
var BeginRevocation = transition("node.revoke_begin", Nodes, func(tx *Tx, in NodeRevocation) (*api.Node, *api.Error) {
	if _, err := liveNode(tx, in.By, in.ByEpoch); err != nil {
		return nil, err
	}
	have := Nodes.Get(tx, in.Node)
	pool := Pools.Get(tx, in.Pool)
	if have == nil || pool == nil {
		return nil, api.Errorf(api.CodeNotFound, "the node or the pool does not exist")
	}
	refuse := func(reason string) (*api.Node, *api.Error) {
		return nil, api.Errorf(api.CodeConflict, "its locks cannot be revoked: %s", reason).On(api.KindNode, in.Node)
	}
	if have.Lease != api.NodeFenced || have.Epoch != in.Epoch {
		return refuse("it has registered again")
	}
	if PendingRestore(tx) != nil {
		return refuse("the restore of the cluster is unconfirmed")
	}
	if reason := nfsrevoke.Obstacle(have, pool, have.ConfirmedOff, Nodes.All(tx)); reason != "" {
		return refuse(reason)
	}
	if !have.ConfirmedOff && !in.Silent {
		return refuse("it may still reach the NFS server")
	}
	n := *have
	n.Revocations = slices.DeleteFunc(slices.Clone(n.Revocations), func(r api.LockRevocation) bool { return r.Epoch != in.Epoch || in.is(r) })
	if len(n.Revocations) >= revocationsMax {
		return nil, api.Errorf(api.CodeLimit, "has %d attempts to revoke its locks", revocationsMax).On(api.KindNode, in.Node)
	}
	n.Revocations = append(n.Revocations, api.LockRevocation{Pool: in.Pool, Epoch: in.Epoch, By: in.By, At: tx.Time})
	return Nodes.put(tx, n), nil
}).forAgents().from(Version6)

// EndRevocation records the outcome of an attempt, after which its node sends the server nothing more.
var EndRevocation = transition("node.revoke_end", Nodes, func(tx *Tx, in NodeRevocation) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
	}
	i := slices.IndexFunc(have.Revocations, in.is)
	if i < 0 || !have.Revocations[i].EndedAt.IsZero() {
		return nil, api.Errorf(api.CodeConflict, "has no such attempt in progress").On(api.KindNode, in.Node)
	}
	n := *have
	n.Revocations = slices.Clone(n.Revocations)
	n.Revocations[i].EndedAt = tx.Time
	n.Revocations[i].Error = api.CleanText(in.Error, api.TextLengthMax)
	return Nodes.put(tx, n), nil
}).forAgents().from(Version6)

// checkNoRevocation keeps a node from registering while an attempt could still take the locks of its next guests.
func checkNoRevocation(tx *Tx, n *api.Node) *api.Error {
	for _, r := range n.Revocations {
		if r.EndedAt.IsZero() && tx.Time.Sub(r.At) < revocationMax {
			return api.Errorf(api.CodeLimit, "must wait up to %d s until node %s has revoked its former locks in pool %s",
				revocationMax/time.Second, r.By, r.Pool).On(api.KindNode, n.Name)
		}
	}
	return nil
}

// uncheckedMounts is for a new epoch, whose host may have another identifier or supervisor than it last reported.
func uncheckedMounts(pools []api.PoolStatus) []api.PoolStatus {
	pools = slices.Clone(pools)
	for i := range pools {
		if pools[i].Mount.NFSClient != "" {
			pools[i].Mount.RevokeObstacle = "the node has not checked its mount since it registered"
		}
	}
	return pools
}

func cleanMount(m api.PoolMount) api.PoolMount {
	m.FileSystem = api.CleanText(m.FileSystem, api.NameLengthMax)
	m.LockTimeout = max(m.LockTimeout, 0)
	m.Unsafe = api.CleanText(m.Unsafe, api.TextLengthMax)
	m.RevokeObstacle = api.CleanText(m.RevokeObstacle, api.TextLengthMax)
	if api.CleanText(m.NFSClient, api.NFSClientLengthMax) != m.NFSClient { // a changed identifier could be that of another host
		m.NFSClient = ""
	}
	return m
}
