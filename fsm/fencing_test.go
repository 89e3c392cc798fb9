package fsm_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newLeased runs a VM under the lease of node1, which has the default timing.
func newLeased(t *testing.T) *guarded {
	g := newOnNFS(t, nil)
	g.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), PrevEpoch: g.epochs["node1"], Address: "a:1", HostClass: api.HostClassB,
		ClusterVersion: fsm.VersionMax}))
	g.epochs["node1"]++
	g.mustAssign(1)
	return g
}

func TestACorrectedWatchdogOnlyMakesTheLeaderWaitLonger(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		in     fsm.WatchdogCorrection
		age    uint64 // of its epoch
		expiry time.Duration
		class  string
	}{
		"a longer expiry":  {fsm.WatchdogCorrection{Reset: 6 * time.Second, Expiry: 12 * time.Second}, 0, 12 * time.Second, api.HostClassB},
		"an unsafe expiry": {fsm.WatchdogCorrection{Reset: 6 * time.Second, Expiry: 11 * time.Second}, 0, 9 * time.Second, api.HostClassB},
		"a shorter expiry": {fsm.WatchdogCorrection{Reset: time.Second, Expiry: 8 * time.Second}, 0, 9 * time.Second, api.HostClassB},
		"an earlier epoch": {fsm.WatchdogCorrection{Reset: 6 * time.Second, Expiry: 12 * time.Second}, 1, 9 * time.Second, api.HostClassB},
		"it never resets":  {fsm.WatchdogCorrection{Problem: "it only raises an alarm"}, 0, 9 * time.Second, api.HostClassD},
	} {
		t.Run(name, func(t *testing.T) {
			g := newLeased(t)
			before := g.row()
			c.in.Node = "node1"
			c.in.Epoch = g.epochs["node1"] - c.age
			g.propose(fsm.CorrectWatchdog.Entry(c.in))
			n := fsm.Nodes.Get(g.f.Read(), "node1")
			if got := fsm.TimesOf(n).Expiry; got != c.expiry || n.Class() != c.class || n.Epoch != g.epochs["node1"] {
				t.Errorf("got the expiry %s, class %s and epoch %d", got, n.Class(), n.Epoch)
			}
			if after := g.row(); after.Modified != before.Modified || !fsm.RunsLeasedVMs(g.f.Read(), "node1") {
				t.Errorf("the VM was changed to %+v", after)
			}
		})
	}
}

func TestNewTimingsCountAsARenewal(t *testing.T) {
	t.Parallel()
	g := newLeased(t)
	before, epoch, seq := g.row(), g.epochs["node1"], fsm.Leases.Get(g.f.Read(), "node1").Seq
	slow := api.FailoverTimes{Renew: time.Second, Lease: 8 * time.Second, Watchdog: 10 * time.Second, Expiry: 20 * time.Second}
	unsafe := slow
	unsafe.Expiry = 9 * time.Second
	for name, in := range map[string]fsm.NodeRetime{
		"unsafe timings":          {Node: "node1", Epoch: epoch, Seq: seq + 1, Failover: unsafe},
		"no timings":              {Node: "node1", Epoch: epoch, Seq: seq + 1},
		"an earlier epoch":        {Node: "node1", Epoch: epoch - 1, Seq: seq + 1, Failover: slow},
		"from before its renewal": {Node: "node1", Epoch: epoch, Seq: seq, Failover: slow},
	} {
		if g.propose(fsm.RetimeNode.Entry(in)).Err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	g.do(fsm.RetimeNode.Entry(fsm.NodeRetime{Node: "node1", Epoch: epoch, Seq: seq + 1, Failover: slow}))
	n := fsm.Nodes.Get(g.f.Read(), "node1")
	if fsm.TimesOf(n).Expiry != slow.Expiry || n.Epoch != epoch || g.row().Modified != before.Modified {
		t.Errorf("got %+v and %+v", n, g.row())
	}
	if g.propose(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: epoch, Seq: seq})).Err == nil {
		t.Error("an expiry by the former timings was accepted")
	}
}

func TestAVMStaysOnALostHostWhoseWatchdogNeverResets(t *testing.T) {
	t.Parallel()
	g := newLeased(t)
	g.do(fsm.CorrectWatchdog.Entry(fsm.WatchdogCorrection{Node: "node1", Epoch: g.epochs["node1"], Problem: "it only raises an alarm"}))
	g.expire(1)
	if g.row().Owner != "node1" || g.assign(2) == nil {
		t.Fatalf("the expiry has released the VM: %+v", g.row())
	}
	if err := g.confirmOff("node1", g.epochs["node1"], 0); err != nil {
		t.Fatal(err)
	}
	g.mustAssign(2)
}

func TestTheSetupOfHAChangesEverythingOrNothing(t *testing.T) {
	t.Parallel()
	g := newLeased(t)
	config := *fsm.Configs.Get(g.f.Read(), api.ConfigName)
	config.PeerLeases = new(false)
	mustPut(g.cluster, fsm.Configs.Put, config)
	setUp := func(nodes ...string) *api.Error {
		args := api.UpdateArgs{Nodes: nodes, Scope: api.UpdateScopeHA, Reboot: api.RebootNever}
		return g.propose(fsm.SetUpHA.Entry(fsm.HASetup{Task: "setup", Args: args})).Err
	}
	if err := setUp("node9"); err == nil || fsm.PeerLeasesOn(g.f.Read()) {
		t.Fatalf("with an unknown node: %v", err)
	}
	if err := setUp(); err != nil || !fsm.PeerLeasesOn(g.f.Read()) || fsm.LastUpdate(g.f.Read()) != nil {
		t.Fatalf("without nodes: %v", err)
	}
	if err := setUp("node2"); err != nil || fsm.ActiveUpdate(g.f.Read(), "node2") == nil || fsm.ActiveUpdate(g.f.Read(), "node1") != nil {
		t.Fatalf("with one node: %v", err)
	}
}

func TestTheSetupOfHAHidesNoFailedUpdateAndPinsNoDefault(t *testing.T) {
	t.Parallel()
	g := newLeased(t)
	g.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "update", Verb: api.TaskUpdate, Args: []byte(`{"nodes":["node2"]}`)}))
	g.do(fsm.ReportUpdate.Entry(fsm.UpdateReport{Node: "node2", Step: fsm.NodeUpdates.Get(g.f.Read(), "node2").Step, Error: "apt failed"}))
	for _, node := range []string{"node2", "node3"} {
		args := api.UpdateArgs{Nodes: []string{node}, Scope: api.UpdateScopeHA, Reboot: api.RebootNever}
		if err := g.propose(fsm.SetUpHA.Entry(fsm.HASetup{Task: node, Args: args})).Err; (err == nil) != (node == "node3") {
			t.Errorf("%s: got %v", node, err)
		}
	}
	if config := fsm.Configs.Get(g.f.Read(), api.ConfigName); !fsm.UpdateStopped(g.f.Read(), "node2") || config.Voters != 0 {
		t.Errorf("got %+v and %+v", fsm.NodeUpdates.Get(g.f.Read(), "node2"), config)
	}
}

func TestAnActivationRecordsTheReleaseOfNodesThatKeptTheirEpoch(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, api.HALease, api.HostClassB, api.HostClassB)
	before := g.row()
	releases := map[string]string{nodeID(1): "1.3.0"}
	in := fsm.VersionActivate{Version: fsm.VersionMax, Upgraded: &releases}
	if g.propose(fsm.ActivateVersion.Entry(in)).Err == nil || fsm.Nodes.Get(g.f.Read(), "node1").Version == "1.3.0" {
		t.Fatal("the activation did not wait for node2")
	}
	releases[nodeID(2)] = "1.3.0"
	g.do(fsm.ActivateVersion.Entry(in))
	n := fsm.Nodes.Get(g.f.Read(), "node1")
	if n.Version != "1.3.0" || n.ClusterVersion != fsm.VersionMax || n.Epoch != 1 || g.row().Modified != before.Modified {
		t.Errorf("got %+v and %+v", n, g.row())
	}
}
