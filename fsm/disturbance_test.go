package fsm_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newUpdatingHosts has five voters, the non-voter node6, and an update that has not reached any node.
func newUpdatingHosts(t *testing.T, version uint32) *hosts {
	h := newHosts(t, 5, 6)
	for v := fsm.VersionUpdates; v <= version; v++ {
		h.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: v}))
	}
	h.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "update", Verb: api.TaskUpdate, Args: json.RawMessage(`{"all":true}`)}))
	return h
}

func (h *hosts) updatePhase(node, phase string) fsm.Entry {
	return fsm.AdvanceUpdate.Entry(fsm.UpdateAdvance{Node: node, Step: fsm.NodeUpdates.Get(h.f.Read(), node).Step, Phase: phase})
}

func (h *hosts) beginUpgrade(node string) {
	for _, phase := range []string{api.UpdateDownload, api.UpdateDrain, api.UpdateUpgrade} {
		h.do(h.updatePhase(node, phase))
	}
}

func TestAConfigurationWaitsForTheUpdateOfANode(t *testing.T) {
	for number, others := range map[string][]string{"6": {"2", "34", "5", ""}, "2": {"6", "3", "4", "5", ""}} {
		node := "node" + number
		t.Run(node, func(t *testing.T) {
			h := newUpdatingHosts(t, fsm.VersionMax)
			h.beginUpgrade(node)
			h.write("one")
			h.succeed(others...)
			if h.state(node).Reason == "" {
				t.Error("the node does not say why it waits")
			}
			for _, v := range fsm.HostVerdicts(h.f.Read(), &h.config, h.now.Add(12*time.Hour), func(string) bool { return true }) {
				if v.Failure != "" {
					t.Errorf("%s: %s", v.Node, v.Failure)
				}
			}
			h.do(h.updatePhase(node, api.UpdateRefill))
			h.succeed(number, "1", "")
		})
	}
}

func TestVersion3StillConfiguresANodeDuringItsUpdate(t *testing.T) {
	h := newUpdatingHosts(t, fsm.VersionUpdates)
	h.beginUpgrade("node6")
	h.write("one")
	h.succeed("6")
}

func TestANodeTakesOneChangeAtATime(t *testing.T) {
	h := newUpdatingHosts(t, fsm.VersionMax)
	h.write("one")
	node := h.batch()[0]
	if h.propose(h.updatePhase(node, api.UpdateDownload)).Err == nil {
		t.Error("the update began during a configuration change")
	}
	other := *h
	other.config.Name = "issue"
	other.write("two")
	if slices.Contains(other.batch(), node) {
		t.Error("two configurations change one node")
	}
	h.tell(node, api.HostApplying, api.HostApplied)
	h.do(h.updatePhase(node, api.UpdateDownload))
}

func TestAVoterWithoutContactCountsAsDown(t *testing.T) {
	h := newUpdatingHosts(t, fsm.VersionMax)
	h.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: "node2", Voter: true, Unheard: true}))
	for _, d := range []fsm.Disturbance{{Node: "node2"}, {Node: "node9"}, {Node: "node3", Silent: []string{"node4"}}} {
		if d.Obstacle(h.f.Read()) == nil {
			t.Errorf("%+v is allowed", d)
		}
	}
	h.write("one")
	h.succeed("6", "3", "4", "5", "")
}

func TestOfflineVotersBlockAnUpdateButNoConfiguration(t *testing.T) {
	h := newUpdatingHosts(t, fsm.VersionMax)
	h.takeDown("node2")
	h.takeDown("node3")
	if h.propose(h.updatePhase("node4", api.UpdateDownload)).Err == nil {
		t.Error("the update took a voter that the quorum needs")
	}
	h.write("one")
	h.succeed("6", "4", "5", "1", "")
}
