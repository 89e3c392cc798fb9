package node

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestQuorumIsNotCalledSafeWhileVotersAreSilent(t *testing.T) {
	t.Parallel()
	byLeases := []api.Survival{{Nodes: 1, Quorum: true, Survives: true}}
	for _, c := range []struct {
		leader       string
		silent, kept bool
	}{{"node1", true, false}, {"", false, false}, {"node1", false, true}} {
		status := &api.ClusterStatus{Leader: c.leader, Members: []api.Member{{Voter: true}, {Voter: true}, {Voter: true, Silent: c.silent}}}
		if got := withReachableVoters(byLeases, status)[0]; got.Quorum != c.kept || got.Survives != c.kept {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
