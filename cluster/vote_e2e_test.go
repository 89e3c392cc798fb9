//go:build e2e

package cluster_test

import (
	"testing"
)

func TestANodeWithMuchToApplyStandsForElectionLater(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	asks, voter := c.follower().Server, c.leader().Server
	c.eventually("it lets others go first", func() bool {
		asks.Yield(1 << 60)
		return preVote(asks, voter) != nil
	})
	c.eventually("it stands, however long its log", func() bool { return preVote(asks, voter) == nil })
}
