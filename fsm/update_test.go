package fsm_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// updated is a cluster of three voters. node1 has a BMC and a VM.
type updated struct{ *guarded }

func newUpdated(t *testing.T) updated {
	t.Parallel()
	u := updated{&guarded{cluster: newCluster(t), epochs: map[string]uint64{"node1": 1}}}
	u.upgradable()
	u.addMember(2, "node2")
	u.addMember(3, "node3")
	u.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionUpdates}))
	u.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: "board", SizeBytes: 1, Ciphertext: []byte("c"),
		DataKey: []byte("d"), KeyID: "k"}))
	web := vm("web")
	web.Disks = nil
	for _, out := range []fsm.Outcome{put(u.cluster, fsm.Boards.Put, boardOf("node1", "192.0.2.1")), put(u.cluster, fsm.VMs.Put, web)} {
		if out.Err != nil {
			t.Fatal(out.Err)
		}
	}
	u.id = fsm.VMs.Get(u.f.Read(), "default/web").ID
	u.mustAssign(1)
	u.looked("registered", api.PowerOn)
	for _, node := range []string{"node1", "node2", "node3"} {
		u.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: node, Voter: true}))
	}
	u.boot("first")
	return u
}

func (u updated) boot(id string) {
	u.do(fsm.ReportPackages.Entry(fsm.PackageReport{Node: "node1", Epoch: 1, Status: api.PackageStatus{BootID: id}}))
}

func (u updated) submission(args string) fsm.Entry {
	return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: fmt.Sprint("u", u.f.Index()), Verb: api.TaskUpdate, Args: json.RawMessage(args)})
}

func (u updated) progress(node string) *api.NodeUpdate { return fsm.NodeUpdates.Get(u.f.Read(), node) }

func (u updated) phase(node, phase string) fsm.Entry {
	return fsm.AdvanceUpdate.Entry(fsm.UpdateAdvance{Node: node, Step: u.progress(node).Step, Phase: phase, Unmovable: []string{u.id}})
}

func (u updated) untilReboot() (claim fsm.Entry) {
	u.do(u.submission(`{"all":true,"unmovable":"shutdown"}`))
	for _, phase := range []string{api.UpdateDownload, api.UpdateDrain, api.UpdateShutdown, api.UpdateUpgrade, api.UpdateReboot} {
		u.do(u.phase("node1", phase))
	}
	return fsm.ReportUpdate.Entry(fsm.UpdateReport{Node: "node1", Step: u.progress("node1").Step})
}

func TestAnUpdateRefusesBadArgumentsAndOverlap(t *testing.T) {
	u := newUpdated(t)
	for _, args := range []string{`{}`, `{"all":true,"nodes":["node1"]}`, `{"nodes":["node9"]}`, `{"nodes":["node1","node1"]}`,
		`{"all":true,"reboot":"yes"}`, `{"all":true,"unmovable":"kill"}`, `{"all":true,"check":" "}`, `{"all":true,"max_wait_ns":-1}`} {
		if u.propose(u.submission(args)).Err == nil {
			t.Fatalf("accepted %s", args)
		}
	}
	u.untilReboot()
	for what, e := range map[string]fsm.Entry{
		"a second update": u.submission(`{"all":true}`), "a second node": u.phase("node2", api.UpdateDownload),
		"an earlier phase": u.phase("node1", api.UpdateUpgrade), "the old boot ID": u.phase("node1", api.UpdateVerify),
	} {
		if err := u.propose(e).Err; err == nil || err.Code != api.CodeConflict {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestTheClaimOfARebootIsCheckedAgain(t *testing.T) {
	for name, change := range map[string]fsm.Entry{
		"a voter is lost":        fsm.SetVoter.Entry(fsm.NodeVoter{Node: "node3", Voter: true, Unheard: true}),
		"the node is uncordoned": fsm.ScheduleNode.Entry(fsm.NodeSchedule{Node: "node1"}),
		"a node is removed":      fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node3"}),
	} {
		t.Run(name, func(t *testing.T) {
			u := newUpdated(t)
			claim := u.untilReboot()
			u.do(change)
			u.propose(claim)
			if p := u.progress("node1"); p.HostDone || p.Error == "" || fsm.LastUpdate(u.f.Read()).State != api.TaskFailed {
				t.Errorf("%+v", p)
			}
		})
	}
}

func TestARebootSuspendsBMCFencingForALimitedTime(t *testing.T) {
	u := newUpdated(t)
	u.do(u.untilReboot())
	watch := api.BoardArgs{Action: api.BoardWatch, Epoch: 1, Seq: 3}
	if u.asked("during", api.PowerOn, watch) == nil {
		t.Error("the BMC was asked during the reboot")
	}
	u.now = u.now.Add(api.UpdateRebootTimeout)
	if err := u.asked("after", api.PowerOn, watch); err != nil {
		t.Error(err)
	}
}

func TestARepeatedUpdateSkipsFinishedNodesForADay(t *testing.T) {
	u := newUpdated(t)
	u.do(fsm.ScheduleNode.Entry(fsm.NodeSchedule{Node: "node1", Unschedulable: true, Maintenance: "fans"}))
	u.untilReboot()
	stopped := !fsm.VMs.Get(u.f.Read(), "default/web").On()
	u.boot("second")
	u.do(u.phase("node1", api.UpdateRefill))
	u.do(u.phase("node1", api.UpdateDone))
	if !stopped || !fsm.VMs.Get(u.f.Read(), "default/web").On() || fsm.Nodes.Get(u.f.Read(), "node1").Maintenance != "fans" {
		t.Error("the VM was not restarted, or the cordon was not kept")
	}
	for _, want := range []string{api.UpdateDone, api.UpdatePending} {
		u.do(fsm.CancelTask.Entry(fsm.TaskName{Name: fsm.LastUpdate(u.f.Read()).Task}))
		if want == api.UpdatePending {
			u.now = u.now.Add(api.UpdateResumeWindow)
		}
		u.do(u.submission(`{"all":true}`))
		if got := u.progress("node1").Phase; got != want {
			t.Errorf("phase %s, want %s", got, want)
		}
	}
}
