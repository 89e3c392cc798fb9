//go:build e2e && !race

package cluster_test

import (
	"testing"
)

// TestAllVotersMayMove one after the other, and be off at once afterwards: first with nothing but
// the log, then with a snapshot from before they moved.
func TestAllVotersMayMove(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	for _, tenantAfter := range []string{"without", "with"} {
		for _, n := range c.nodes {
			c.moves(n, ownAddress())
			c.putRight()
		}
		for _, n := range c.nodes {
			n.kill()
		}
		for _, n := range c.nodes {
			n.restart()
		}
		c.must(c.waitLeader(), tenant(tenantAfter))
		c.converged(c.nodes...)
		if n := c.nodes[0].voters(); n != 3 {
			t.Fatalf("%d vote", n)
		}
		for _, n := range c.nodes {
			if err := n.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}
