package risk

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

func TestAWaitingNodeTakesTheVoteOfARemovedOne(t *testing.T) {
	t.Parallel()
	const id = "00000001-0000-4000-8000-000000000000"
	machine := fsmtest.NewMachine()
	out, _, err := machine.Append(fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: id, Region: "here", Version: fsm.VersionMax,
		Node: fsm.NodeJoin{ID: id, Name: "waiting", Address: "127.0.0.1:1"},
		Key:  fsm.KeyCreate{Name: "root", Hash: strings.Repeat("ab", 32), Role: api.RoleAdmin}}))
	if err != nil || out.Err != nil {
		t.Fatal(err, out.Err)
	}
	for _, c := range []struct{ removedVoted, healthy, votes bool }{{true, true, true}, {true, false, false}, {false, true, false}} {
		left := membersIn(machine.FSM.Read(), []api.Member{{Name: "old", Voter: c.removedVoted}, {Name: "waiting", Healthy: c.healthy}})
		if len(left) != 1 || left[0].Voter != c.votes {
			t.Errorf("%+v: got %+v", c, left)
		}
	}
}
