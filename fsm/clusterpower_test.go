package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// rack has three voters with watchdogs.
type rack struct{ *guarded }

func newRack(t *testing.T) rack {
	t.Parallel()
	r := rack{newGuarded(t, api.HALease, api.HostClassB, api.HostClassB, api.HostClassB)}
	r.boot("", 1, 2, 3)
	r.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	r.boot("first", 1, 2, 3)
	for n := range fsm.Nodes.All(r.f.Read()) {
		r.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: n.Name, Voter: true}))
	}
	r.boot("first", 1, 2, 3)
	return r
}

func (r rack) boot(id string, nodes ...int) {
	for _, n := range nodes {
		node := fsm.Nodes.Get(r.f.Read(), fmt.Sprint("node", n))
		r.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: node.ID, PrevEpoch: node.Epoch, Address: node.Address,
			HostClass: api.HostClassB, ClusterVersion: fsm.VersionMax, BootID: id}))
	}
}

func (r rack) shutDown(within time.Duration) *api.ClusterShutdown {
	r.do(fsm.ShutDownCluster.Entry(api.ClusterShutdownArgs{Within: within}))
	return fsm.ActiveClusterShutdown(r.f.Read())
}

func (r rack) wantShutdown(active bool, when string) {
	r.tb.Helper()
	if got := fsm.FailoverOff(r.f.Read()) != ""; got != active {
		r.tb.Fatalf("%s: shut down is %t", when, got)
	}
}

func TestOnlyReturningPowerEndsAClusterShutdown(t *testing.T) {
	r := newRack(t)
	first := r.shutDown(time.Minute)
	r.boot("first", 1, 2, 3)
	r.wantShutdown(true, "agents restart")
	r.boot("second", 1)
	r.wantShutdown(true, "one host was rebooting")
	r.boot("second", 2)
	r.wantShutdown(false, "a quorum has booted")

	second := r.shutDown(time.Minute)
	if r.propose(fsm.ShutDownHosts.Entry(fsm.HostsShutdown{Index: first.Index})).Err == nil {
		t.Fatal("a late entry has released the hosts of the next shutdown")
	}
	r.do(fsm.ShutDownHosts.Entry(fsm.HostsShutdown{Index: second.Index}))
	r.boot("second", 3)
	r.wantShutdown(false, "a host boots after the release")
}

func TestARepeatedClusterShutdownIsNeverLonger(t *testing.T) {
	r := newRack(t)
	first := r.shutDown(5 * time.Minute)
	if again := r.shutDown(time.Hour); again.Index != first.Index || again.ForceAt.Sub(again.BeganAt) != 4*time.Minute {
		t.Errorf("longer: %+v", again)
	}
	if again := r.shutDown(time.Minute); again.ForceAt.Sub(again.BeganAt) != 48*time.Second {
		t.Errorf("shorter: %+v", again)
	}
}

func TestABootIsExpectedOnlyAfterASharedOutage(t *testing.T) {
	r := newRack(t)
	want := func(until time.Time, when string) {
		t.Helper()
		if got := fsm.BootExpectedUntil(r.f.Read(), "node3", r.now); !got.Equal(until) {
			t.Errorf("%s: got %v, want %v", when, got, until)
		}
	}
	want(r.now.Add(fsm.RegisterWait), "no node is back yet")
	r.boot("first", 1, 2)
	want(time.Time{}, "it failed alone")
	r.now = r.now.Add(time.Hour)
	r.boot("second", 1)
	want(r.now.Add(fsm.BootWait), "another host was down too")
	r.boot("third", 1)
	want(time.Time{}, "a later reboot")
}

func TestAFenceTestCordonsOneSpareNode(t *testing.T) {
	r := newRack(t)
	test := func(name, node string) fsm.Entry {
		return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: name, Verb: api.TaskFenceTest, Kind: api.KindNode, Object: node})
	}
	cordoned := func() bool { return fsm.Nodes.Get(r.f.Read(), "node2").Unschedulable }
	r.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: r.id, Gen: r.row().Gen, Node: "node1",
		Epoch: fsm.Nodes.Get(r.f.Read(), "node1").Epoch}))
	if r.propose(test("busy", "node1")).Err == nil {
		t.Error("a node with a VM is tested")
	}
	r.do(test("one", "node2"))
	if !cordoned() || r.propose(test("two", "node3")).Err == nil {
		t.Error("the node is not cordoned, or two tests run at once")
	}
	r.do(fsm.CancelTask.Entry(fsm.TaskName{Name: "one"}))
	r.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: "node3", Voter: true, Unheard: true}))
	if cordoned() || r.propose(test("needed", "node2")).Err == nil {
		t.Error("the node stays cordoned, or the quorum is at risk")
	}
}
