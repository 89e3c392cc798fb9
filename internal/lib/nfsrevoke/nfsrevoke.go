// Package nfsrevoke has the rule for revoking the NFS locks of a failed node. Apply enforces it, and forecasts and conditions read it.
package nfsrevoke

import (
	"cmp"
	"iter"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	// AttemptMax is how long a node works on one attempt, counted from before it asks the leader.
	AttemptMax = 10 * time.Second
	// Observation is how long a node watches the heartbeat of a failed node before an attempt.
	Observation = 1500 * time.Millisecond
)

// Obstacle says why the locks that a node holds in a pool may not be revoked once it is fenced; empty: they may. Unless the node is
// confirmed off, its heartbeat must also have stopped.
func Obstacle(node *api.Node, pool *api.Pool, confirmedOff bool, nodes iter.Seq[*api.Node]) string {
	mount := node.PoolMount(pool.Name)
	switch {
	case mount.RevokeObstacle != "" || mount.NFSClient == "":
		return cmp.Or(mount.RevokeObstacle, "the pool is not on NFS")
	case !confirmedOff && !pool.RevokeLocks:
		return "the pool does not have revoke_locks"
	case !confirmedOff && !mount.Heartbeat:
		return "the node has no heartbeat on the NFS server"
	}
	for other := range nodes {
		if other.Name != node.Name && usesIdentifier(other, mount.NFSClient) {
			return "node " + other.Name + " has the same NFS client identifier; give the hosts different host names"
		}
	}
	return ""
}

func usesIdentifier(node *api.Node, identifier string) bool {
	for i := range node.Pools {
		if node.Pools[i].Mount.NFSClient == identifier {
			return true
		}
	}
	return false
}
