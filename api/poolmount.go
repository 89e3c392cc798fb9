package api

import "time"

// NFSClientLengthMax is the longest client identifier that a node reports.
const NFSClientLengthMax = 256

// PoolMount describes how one node has mounted the network or cluster file system of a shared directory pool.
type PoolMount struct {
	FileSystem string `json:"file_system"` // as the kernel names it, e.g. nfs4, ceph or gfs2
	// how long the storage keeps the file locks of a failed host; 0: unknown
	LockTimeout time.Duration `json:"lock_timeout_ns,omitzero"`
	Unsafe      string        `json:"unsafe,omitzero"` // why the mount can corrupt disks or block a failover; empty: it passes the checks

	NFSClient string `json:"nfs_client,omitzero"` // identifier by which the NFS server knows the node
	// why other nodes cannot revoke this node's locks; empty: they can, or without revoke_locks it is unknown
	RevokeObstacle string `json:"revoke_obstacle,omitzero"`
	Heartbeat      bool   `json:"heartbeat,omitzero"` // the node's heartbeat reaches the server; only with revoke_locks
}

// LockRevocation is one node's attempt to end the state of a failed node on the NFS server of a pool.
type LockRevocation struct {
	Pool    string    `json:"pool"`
	Epoch   uint64    `json:"epoch"` // last epoch of the failed node
	By      string    `json:"by"`    // node that makes the attempt
	At      time.Time `json:"at"`
	EndedAt time.Time `json:"ended_at,omitzero"` // empty: in progress, or its outcome is unknown
	Error   string    `json:"error,omitzero"`    // why it failed
}

// PoolMount returns the zero value unless the node has mounted a network or cluster file system for the pool.
func (n *Node) PoolMount(pool string) PoolMount {
	for i := range n.Pools {
		if n.Pools[i].Pool == pool {
			return n.Pools[i].Mount
		}
	}
	return PoolMount{}
}

// LockTest is the result of testing, on one node, how a failover would get past the file locks in a pool. It is not stored.
type LockTest struct {
	Node  string    `json:"node"`
	Mount PoolMount `json:"mount,omitzero"` // as the node last reported it
	// why the node's locks could not be revoked in a failover; empty: a throw-away client has proven that they can
	Problem string `json:"problem,omitzero"`
}
