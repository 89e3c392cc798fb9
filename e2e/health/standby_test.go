package health_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/standby/standbytest"
)

func (w *world) standby() *api.LocalStandby {
	return fsm.LocalStandbys.Get(w.view(), fsm.VMs.Get(w.view(), web).ID)
}

// prepareStandby gives web a blank standby on node3.
func (w *world) prepareStandby() {
	w.addDiskToWeb()
	w.editWeb(func(vm *api.VM) { vm.Standby = &api.StandbyPolicy{RPO: 4 * time.Hour, Wait: new(time.Duration(0))} })
	w.placeStandby()
}

func (w *world) placeStandby() {
	w.do(fsm.PrepareStandby.Entry(fsm.StandbyPlacement{VM: w.standby().Name, Node: "node3"}))
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: w.standby().Disks[0].Volume, Node: "node3",
		Epoch: w.epoch("node3"), State: api.ReplicaReady, SizeBytes: api.GiB}))
}

func (w *world) addStandbyStore(node string) {
	store := api.BackupStore{Meta: named("standby-" + node), URL: "/" + node, Node: node}
	store.Labels = map[string]string{api.LabelStandbyStore: "true"}
	w.must(fsm.BackupStores.Put(&store))
	w.runBackups()
	w.runBackups()
}

func (w *world) addStandby() {
	w.prepareStandby()
	w.fillStandby()
}

func (w *world) fillStandby() {
	w.addStandbyStore("node3")
	w.keepStandbyCurrent()
}

func (w *world) keepStandbyCurrent() {
	w.standbyRound("")
	w.loops = []func(){w.runBackups, func() {
		if fsm.StandbyLoss(w.view(), w.standby(), w.now) > 3*time.Hour {
			w.standbyRound("")
		}
	}}
}

func (w *world) pointOf(volume string) api.BackupContent {
	return api.BackupContent{Manifest: uuid(int(w.view().Index())), Time: w.now,
		Disks: []api.BackupDisk{{Name: "root", VolumeID: volume, Pool: fsm.DefaultPool, SizeBytes: api.GiB}}}
}

// standbyRound plays the leader and both nodes.
func (w *world) standbyRound(failure string) {
	s := w.standby()
	w.do(fsm.OpenStandbyRound.Entry(fsm.StandbyStep{Name: s.Name, Revision: s.Modified}))
	round := w.standby().Round
	w.do(fsm.ReportStandbyPoint.Entry(fsm.PointReport{Name: s.Name, Round: round.Number, Node: fsm.StandbySender(w.view(), w.standby()),
		Epoch: round.Epoch, Content: w.pointOf(s.Disks[0].Source), Error: failure}))
	if failure != "" {
		return
	}
	for _, step := range []string{fsm.WriteBegin, fsm.WriteDone} {
		w.do(fsm.ReportStandbyWrite.Entry(fsm.WriteReport{VM: s.Name, Round: round.Number, Node: s.Node, Epoch: w.epoch(s.Node), Step: step}))
	}
}

func (w *world) loseNode2() {
	w.loops = nil
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
}

func (w *world) webOn(node string) fsm.Assignment {
	i := fsm.Instances.Get(w.view(), w.standby().Name)
	return fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: node, Epoch: w.epoch(node)}
}

func (w *world) restartOnNode2() {
	w.register("node2")
	w.do(fsm.AssignInstance.Entry(w.webOn("node2")))
	w.reportVM(web, api.InstanceRunning, "")
	w.keepStandbyCurrent()
}

func (w *world) failOverToStandby() {
	w.loseNode2()
	w.do(fsm.PromoteStandby.Entry(fsm.Promotion{Assignment: w.webOn("node3")}))
	w.reportVM(web, api.InstanceRunning, "")
}

// openFormerCopy lets node2 return, and prepares its report.
func (w *world) openFormerCopy() fsm.PointReport {
	w.register("node2")
	if fsm.StandbyStore(w.view(), "node2") == nil {
		w.addStandbyStore("node2")
	}
	f := slices.Collect(fsm.FormerCopies.All(w.view()))[0]
	w.do(fsm.OpenFormerCopy.Entry(fsm.StandbyStep{Name: f.Name, Revision: f.Modified}))
	return fsm.PointReport{Name: f.Name, Round: w.view().Index(), Node: "node2", Epoch: w.epoch("node2"),
		Content: w.pointOf(f.Disks[0].Volume)}
}

func noNodeForStandby() fault {
	return fault{"its node is down, and no other suits", func(w *world) {
		w.do(fsm.ScheduleNode.Entry(fsm.NodeSchedule{Node: "node1", Unschedulable: true}))
		w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: w.epoch("node3")}))
	}, byHand("Bring node node3 back", func(w *world) { w.register("node3") })}
}

func TestNoSyncIsAdvisedForAStandbyThatNoNodeTakes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addDiskToWeb()
	w.editWeb(func(vm *api.VM) { vm.Standby = &api.StandbyPolicy{RPO: time.Hour} })
	w.do(fsm.FailStandby.Entry(fsm.StandbyStep{Name: w.standby().Name, Revision: w.standby().Modified, Error: "no node has enough space"}))
	p := promise{kind: api.KindVM, name: "web", code: api.EventStandbyFailing}
	w.settle()
	byHand("Provide a second node", (*world).placeStandby).then((*world).fillStandby).follow(w, p)
	p.expect(w, "after the repair", api.ConditionOK, api.AlertResolved)
}

func standbyPromises() []promise {
	ready := func(w *world) bool { return get[api.StandbyStatus](w, "/v1/vms/web/standby").State == api.StandbyReady }
	lag := func(w *world) {
		w.loops = nil
		w.pass(day, time.Hour)
	}
	verify := func(finding string) func(*world) {
		return func(w *world) { w.do(standbytest.Verification(w.view(), w.standby(), finding)) }
	}
	synced := forTask(api.TaskStandbySync, (*world).keepStandbyCurrent)
	save := func(w *world) {
		w.do(fsm.SaveFormerCopy.Entry(w.openFormerCopy()))
		w.keepStandbyCurrent()
		saved := promise{kind: api.KindBackup, name: slices.Collect(fsm.Backups.All(w.view()))[0].Name, code: api.EventWritesLeftBehind}
		w.settle()
		if c := saved.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.State != api.ConditionFailing {
			w.Errorf("the saved writes are not reported: %+v", c)
		}
		w.do(fsm.KeepBackup.Entry(fsm.BackupKeep{Backup: api.Key(api.DefaultTenant, saved.name), Keep: true}))
	}
	return []promise{
		{kind: api.KindVM, name: "web", code: api.EventStandbyFailing, setUp: (*world).addStandby, ownStatus: ready, faults: []fault{
			{"no rounds", lag, run("standby sync web").then(synced)},
			noNodeForStandby(),
			{"damage", verify(fsm.VerifyDamaged), run("backup-store scrub standby-node3").then(verify(fsm.VerifyIntact))},
			{"no space", func(w *world) { w.standbyRound("no space") }, agreeing("free space").run("standby sync web").then(synced)}}},
		{kind: api.KindVM, name: "web", code: api.EventStandbyBlocked, setUp: (*world).addStandby, lossOnly: true, faults: []fault{
			{"beyond max_loss", func(w *world) {
				lag(w)
				w.loseNode2()
			}, byHand("can be brought back, do that instead", (*world).restartOnNode2).instead()},
			{"no room", func(w *world) {
				w.loseNode2()
				full := api.Decision{Summary: "not enough memory", Candidates: []api.Candidate{{Node: "node3"}}}
				w.do(fsm.HoldInstance.Entry(fsm.Hold{VM: w.standby().Name, Gen: w.webOn("node3").Gen, Decision: full}))
			}, byHand("own node back", (*world).restartOnNode2)}}},
		{kind: api.KindVM, name: "web", code: api.EventWritesLeftBehind, setUp: (*world).addStandby, lossOnly: true, faults: []fault{
			{"the node stays away", (*world).failOverToStandby, byHand("Bring node node2 back with its disks", save)},
			{"saving fails", func(w *world) {
				w.failOverToStandby()
				report := w.openFormerCopy()
				report.Error = "no space"
				w.do(fsm.FailFormerCopy.Entry(report))
			}, byHand("Free space on node node2", save)}}},
	}
}

func TestAFirstCopyFailsOnlyIfItCannotBegin(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	expect := func(state string) {
		w.settle()
		p := promise{kind: api.KindVM, name: "web", code: api.EventStandbyFailing}
		if c := p.worstOf(get[[]api.Condition](w, "/v1/conditions?all=true")); c.State != state {
			t.Errorf("got %+v, want %s", c, state)
		}
	}
	w.prepareStandby()
	expect(api.ConditionFailing)
	w.addStandbyStore("node3")
	w.do(fsm.OpenStandbyRound.Entry(fsm.StandbyStep{Name: w.standby().Name, Revision: w.standby().Modified}))
	expect(api.ConditionUnknown)
}

func TestAnUnconfirmedStandbyAdvisesTheCommandThatHelps(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addStandby()
	w.loops = nil
	expect := func(next string) {
		t.Helper()
		p := promise{kind: api.KindVM, name: "web", code: api.EventStandbyBlocked}
		w.settle()
		if c := p.worstOf(get[[]api.Condition](w, "/v1/conditions?all=true")); c.Next != next {
			t.Errorf("got %+v, want %s", c, next)
		}
	}
	w.do(fsm.RecoverCluster.Entry(fsm.ClusterRecover{Node: "node1"}))
	w.register("node3")
	expect("debvisor node confirm-off node2 --plan")
	w.register("node2")
	expect("debvisor standby sync web --confirm")
}

func TestPlansWarnOfWhatAStandbyWouldLose(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	expect := func(method, path, body string, warns bool) {
		t.Helper()
		var plan api.Plan
		if err := json.Unmarshal(w.call("root", method, "/v1/"+path+"?plan=true", body), &plan); err != nil {
			t.Fatal(err)
		}
		atRisk := slices.ContainsFunc(plan.Risks, func(r api.Risk) bool { return r.Key == web })
		if (atRisk || strings.Contains(strings.Join(plan.Notes, "\n"), api.PlanWarning+"vm web ")) != warns {
			t.Errorf("%s %s: %q; want a warning: %t", path, body, plan.Notes, warns)
		}
	}
	w.addStandby()
	expect(http.MethodPost, "vms/web/standby/promote", "", false)
	expect(http.MethodPost, "vms/web/standby/promote", `{"accept_loss":true}`, true)
	expect(http.MethodDelete, "backup_stores/standby-node3", "", true)
	expect(http.MethodPost, "nodes/node2/confirm-off", `{"epoch":1}`, true)
	expect(http.MethodPost, "nodes/node3/confirm-off", `{"epoch":1}`, true)
	w.failOverToStandby()
	expect(http.MethodDelete, "volumes/web-root-standby", "", true)
}

func TestEachUseOfAStandbyNeedsAllItsPermissions(t *testing.T) {
	t.Parallel()
	for _, use := range []struct{ method, path, body, needs string }{
		{http.MethodGet, "", "", "read"},
		{http.MethodPost, "/sync", "", "migrate"},
		{http.MethodPost, "/sync", `{"confirm":true}`, "migrate revert"},
		{http.MethodPost, "/promote", "", "migrate stop"},
		{http.MethodPost, "/promote", `{"accept_loss":true}`, "migrate stop revert"},
	} {
		for _, denied := range []string{"read", "migrate", "stop", "revert"} {
			w := newWorld(t)
			w.prepareStandby()
			w.call("root", http.MethodPost, "/v1/roles",
				`{"name":"limited","inherits":["operator"],"rules":[{"effect":"deny","kinds":["vm"],"names":["web"],"verbs":["`+denied+`"]}]}`)
			w.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "limited", Hash: httpd.HashSecret(rootSecret), Role: "limited"}))
			got := w.request("limited", use.method, "/v1/vms/web/standby"+use.path, use.body)
			if (got.Code != http.StatusOK) != strings.Contains(use.needs, denied) {
				t.Errorf("%+v without %s: %d %s", use, denied, got.Code, got.Body)
			}
			if listed := getAs[api.StandbyList](w, "limited", "/v1/standbys").Items; (len(listed) == 0) != (denied == "read") {
				t.Errorf("without %s, the list is %+v", denied, listed)
			}
		}
	}
}

func TestAReplacedStoreForStandbysThatIsGoneCanBeForgotten(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addStandby()
	w.failOverToStandby() // it leaves a backup in the store
	storeOutage("standby-node3").cause(w)
	successor := api.BackupStore{Meta: named("successor"), URL: "/successor", Node: "node3"}
	successor.Labels = map[string]string{api.LabelStandbyStore: "true"}
	w.must(fsm.BackupStores.Put(&successor))

	p := promise{kind: api.KindBackupStore, name: "standby-node3", code: api.EventBackupFailed}
	if c := p.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.Next != "debvisor backup-store delete standby-node3 --plan" {
		t.Fatalf("got %+v", c)
	}
	w.call("root", http.MethodDelete, "/v1/backup_stores/standby-node3", "")
	if c := p.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.State != "" {
		t.Errorf("after the deletion: %+v", c)
	}
}
