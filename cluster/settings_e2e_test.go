//go:build e2e

package cluster_test

import (
	"testing"

	"github.com/debvisor/debvisor/cluster"
)

// Row 7: what suits slow disks and long links is taken by Raft, and a node leads
// with it.
func TestRow07SlowLinksHaveAProfile(t *testing.T) {
	t.Parallel()
	slow := cluster.SlowTiming()
	c := start(t, 1, func(_ string, cfg *cluster.Config) { cfg.Timing = slow })
	c.must(c.waitLeader(), tenant("t"))
	r := c.nodes[0].RaftSettings()
	if r.HeartbeatTimeout != slow.Heartbeat || r.ElectionTimeout != slow.Election || r.LeaderLeaseTimeout != slow.Lease || slow.Heartbeat <= cluster.FastTiming().Heartbeat {
		t.Errorf("heartbeat %v, election %v, lease %v, want %+v", r.HeartbeatTimeout, r.ElectionTimeout, r.LeaderLeaseTimeout, slow)
	}
}
