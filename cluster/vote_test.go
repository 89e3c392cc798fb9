package cluster_test

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// TestAVoterThatWasRestartedIsReachedAtOnce: followers talk in elections only, so the connection
// of the last one may be long dead, and would cost a round.
func TestAVoterThatWasRestartedIsReachedAtOnce(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	asks := c.follower()
	for _, voter := range c.nodes {
		if voter == asks || voter.IsLeader() {
			continue
		}
		ask := func(when string) {
			t.Helper()
			if err := preVote(asks.Server, voter.Server); err != nil {
				t.Errorf("%s its restart: %v", when, err)
			}
		}
		ask("before")
		voter.restart()
		c.ready(voter)
		ask("after")
	}
}

func preVote(asks, voter *cluster.Server) error {
	in := raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(asks.Self().ID)}}
	return asks.Transport().(raft.WithPreVote).RequestPreVote(raft.ServerID(voter.Self().ID), raft.ServerAddress(voter.Self().Address), &in, &raft.RequestPreVoteResponse{})
}
