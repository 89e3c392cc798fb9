//go:build !race

package cluster_test

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/cluster"
)

// Raft reads the ID of a server while it writes the same ID anew beside another address: see
// updateLastAppended and startStopReplication there. That is nothing that a test could wait for.

// putRight does what the leader's loop does about members that moved.
func (c *testCluster) putRight() {
	c.t.Helper()
	c.eventually("Raft has every address", func() bool {
		l := c.waitLeader()
		members := l.Configuration()
		i := slices.IndexFunc(members, func(m cluster.Membership) bool { return m.Moved })
		if i >= 0 {
			_ = l.AddNonvoter(c.t.Context(), members[i].Peer) // it is tried again
		}
		return i < 0 && len(members) > 0
	})
}

// TestAMachineJoinsWhereANodeWas, be it known already that the node moved or not.
func TestAMachineJoinsWhereANodeWas(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	moved, dead := c.nodes[1], c.nodes[2]
	at := func(address string) func(*cluster.Config) {
		return func(cfg *cluster.Config) {
			_ = cfg.Listener.Close() // another takes its place
			l := listen(t, address)
			cfg.Listener, cfg.Listen, cfg.Advertise, cfg.Timing = l, address, address, calmTiming()
		}
	}
	former := moved.cfg.Advertise
	c.moves(moved, ownAddress())
	c.join(newNode(t, "node4", at(former)), true)
	c.putRight()
	dead.kill()
	c.join(newNode(t, "node5", at(dead.cfg.Advertise)), false)
	c.putRight()
	c.must(c.waitLeader(), tenant("after"))
	c.converged(c.nodes[0], c.nodes[1], c.nodes[3], c.nodes[4])
}
