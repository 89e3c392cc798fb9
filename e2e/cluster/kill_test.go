package cluster_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestLeaderKillLosesNothing kills the leader again and again under load.
func TestLeaderKillLosesNothing(t *testing.T) {
	t.Parallel()
	leaderKill(t, harness.Start(t, harness.Options{}))
}

func leaderKill(t *testing.T, c *harness.Cluster) {
	load := harness.StartLoad(t, c, 4)
	load.Grow(50, 20*time.Second)
	for range 3 {
		leader := c.Leader()
		leader.Kill()
		took := load.Grow(50, 20*time.Second)
		t.Logf("%s killed; no write was acknowledged for %v", leader.Name, took)
		leader.Start()
		t.Logf("%s was ready %v after its restart", leader.Name, leader.Ready(30*time.Second).Round(time.Millisecond))
	}
	acked := load.Stop()
	c.Converge(30 * time.Second)
	for _, n := range c.Nodes {
		c.Holds(c.Client(20*time.Second, n), acked)
	}
}
