package health_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// losing is a request, and a part of the text of the loss that it is refused for; empty: it needs no consent.
type losing struct {
	setUp                    func(*world)
	method, path, body, loss string
}

func TestASideEffectThatDestroysDataNeedsConsent(t *testing.T) {
	t.Parallel()
	const replace, restorePath = `{"replace":true}`, "/v1/backups/vault/restore"
	const onlyRoot = `{"disks":[{"name":"root","size_bytes":1073741824}]}`
	const forced = `{"accept_loss":true}`
	post, patch := http.MethodPost, http.MethodPatch
	for name, c := range map[string]losing{
		"a restore in place":                  {backedUpWeb, post, restorePath, replace, ""},
		"a restore in place of snapshots":     {inOrder(backedUpWeb, snapshotOfWeb), post, restorePath, replace, "web.before"},
		"a restore in place without room":     {inOrder(backedUpWeb, freeOnNode2(3*api.GiB/2)), post, restorePath, replace, "too full"},
		"a restore in place with room":        {inOrder(backedUpWeb, freeOnNode2(3*api.GiB)), post, restorePath, replace, ""},
		"removing a dead node with snapshots": {leftOnNode2, http.MethodDelete, "/v1/nodes/node2?force=true", "", "snapshot before"},
		"removing a disk of a snapshot":       {inOrder(twoDisks, snapshotOfWeb), patch, "/v1/vms/web", onlyRoot, "web.before"},
		"removing a disk":                     {twoDisks, patch, "/v1/vms/web", onlyRoot, ""},
		"a reserve that displaces the trash":  {trashedDisk, patch, "/v1/pools/local", `{"reserve_bytes":53687091200}`, "purges"},
		"a reserve that leaves the trash":     {trashedDisk, patch, "/v1/pools/local", `{"reserve_bytes":1073741824}`, ""},
		"a promotion from a lost disk":        {inOrder(standbyAndSnapshot, loseRoot), post, promotePath, forced, "snapshot before"},
		"a recovery from a standby":           {inOrder(standbyAndSnapshot, loseRoot), post, "/v1/vms/web/recover", `{}`, "snapshot before"},
		"a promotion with a detached disk":    {standbyAndDetachedDisk, post, promotePath, `{}`, "snapshot before"},
		"a promotion that can be undone":      {standbyAndSnapshot, post, promotePath, `{}`, ""},
		"fewer scheduled snapshots":           {threeScheduled, patch, "/v1/vms/web", `{"snapshots":{"keep_last":1}}`, "keep rules"},
		"more scheduled snapshots":            {threeScheduled, patch, "/v1/vms/web", `{"snapshots":{"keep_last":20}}`, ""},
		"a shorter audit log":                 {aged, patch, "/v1/config/cluster", `{"journal_retention_ns":172800000000000}`, "audit log"},
		"a runbook that sets a time zone": {inOrder(), http.MethodPut, "/v1/runbooks/zone",
			`{"match":{"event":"vm_down"},"steps":[{"name":"s","set":{"snapshots.time_zone":"Asia/Tokyo"}}]}`, "runbook zone"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c.setUp(w)
			w.wantLoss(c)
		})
	}
}

func TestDeletingAVMIsPermanentOnceItsGuestCanWriteDuringARestore(t *testing.T) {
	t.Parallel()
	for option, want := range map[string]bool{`"live":true`: true, `"start":true`: false} {
		w := newWorld(t)
		restoredWeb(option)(w)
		plan := string(w.call("root", http.MethodDelete, "/v1/vms/copy?plan=true", ""))
		if strings.Contains(plan, plannote.DataDeleted) != want {
			t.Errorf("with %s, the plan is %s", option, plan)
		}
	}
}

func TestARecoveryFromAStandbyDoesNotClaimToLoseIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addStandby()
	loseRoot(w)
	w.editWeb(func(vm *api.VM) { vm.Disks = append(vm.Disks, api.Disk{Name: "data", SizeBytes: api.GiB}) })
	w.reportVolume("web-data", api.ReplicaReady)
	plan := string(w.call("root", http.MethodPost, "/v1/vms/web/recover?plan=true", `{}`))
	if !strings.Contains(plan, "gets disk root from the standby") || strings.Contains(plan, "the last usable copy") {
		t.Errorf("the plan is %s", plan)
	}
}

const promotePath = "/v1/vms/web/standby/promote"

func (w *world) wantLoss(c losing) {
	path := c.path + "?plan=true"
	if strings.Contains(c.path, "?") {
		path = c.path + "&plan=true"
	}
	var plan api.Plan
	if err := json.Unmarshal(w.call("root", c.method, path, c.body), &plan); err != nil {
		w.Fatal(err)
	}
	named := func(n api.Note) bool { return plannote.IsLoss(n) && strings.Contains(n.Text, c.loss) }
	if slices.ContainsFunc(plan.NoteDetails, named) != (c.loss != "") {
		w.Errorf("the plan says %q, want the loss %q", plan.Notes, c.loss)
	}
	if c.loss == "" {
		w.call("root", c.method, c.path, c.body)
		return
	}
	index := w.view().Index()
	answer := w.request("root", c.method, c.path, c.body)
	if answer.Code != http.StatusConflict || !strings.Contains(answer.Body.String(), c.loss) || w.view().Index() != index {
		w.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func inOrder(steps ...func(*world)) func(*world) {
	return func(w *world) {
		for _, step := range steps {
			step(w)
		}
	}
}

func (w *world) reportVolume(name, state string) {
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/"+name).ID, Node: "node2",
		Epoch: w.epoch("node2"), State: state, SizeBytes: api.GiB, UsedBytes: api.GiB}))
}

func twoDisks(w *world) {
	w.editWeb(func(vm *api.VM) {
		vm.Disks = []api.Disk{{Name: "root", SizeBytes: api.GiB}, {Name: "data", SizeBytes: api.GiB}}
		vm.Power = api.PowerOff
	})
	w.reportVolume("web-root", api.ReplicaReady)
	w.reportVolume("web-data", api.ReplicaReady)
	w.reportVM(web, api.InstanceStopped, "")
}

func backedUpWeb(w *world) {
	withBackups(w)
	w.settle()
	twoDisks(w)
	w.call("root", http.MethodPost, "/v1/vms/web/backup", `{"store":"vault","name":"vault"}`)
	w.settle()
}

func restoredWeb(option string) func(*world) {
	return func(w *world) {
		backedUpWeb(w)
		w.call("root", http.MethodPost, "/v1/backups/vault/restore", `{"name":"copy",`+option+`}`)
		i := fsm.Instances.Get(w.view(), fsm.VMs.Get(w.view(), "default/copy").ID)
		w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: "node2", Epoch: w.epoch("node2")}))
		if fsm.RestoresLive(w.view(), fsm.Volumes.Get(w.view(), "default/copy-root").ID) {
			w.reportVolume("copy-root", api.ReplicaReady)
		}
	}
}

func snapshotOfWeb(w *world) {
	w.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "take", Verb: api.TaskSnapshot, Kind: api.KindVM, Object: web,
		Args: []byte(`{"name":"before"}`)}))
	w.runTask("take", "node2", func(end *fsm.TaskReport) {
		w.do(fsm.ReportSnapshot.Entry(fsm.SnapshotReport{Snapshot: web + ".before", Task: end.Name, Node: end.Node, Epoch: end.Epoch,
			Gen: w.webInstance().Gen}))
	})
}

func freeOnNode2(bytes int64) func(*world) {
	return func(w *world) { w.reportNode("node2", func(r *fsm.NodeReport) { r.Pools[0].FreeBytes = bytes }) }
}

func trashedDisk(w *world) {
	twoDisks(w)
	freeOnNode2(50 * api.GiB)(w)
	w.editWeb(func(vm *api.VM) { vm.Disks = vm.Disks[:1] })
}

func standbyAndSnapshot(w *world) {
	w.addStandby()
	snapshotOfWeb(w)
}

func standbyAndDetachedDisk(w *world) {
	w.addStandby()
	w.must(fsm.Volumes.Put(&api.Volume{Meta: owned("data"), Pool: fsm.DefaultPool, SizeBytes: api.GiB}))
	w.editWeb(func(vm *api.VM) { vm.Disks = append(slices.Clone(vm.Disks), api.Disk{Name: "data", Volume: "data"}) })
	w.reportVolume("data", api.ReplicaReady)
	snapshotOfWeb(w)
	w.editWeb(func(vm *api.VM) { vm.Disks = vm.Disks[:1] })
}

func leftOnNode2(w *world) {
	standbyAndSnapshot(w)
	w.failOverToStandby()
}

func loseRoot(w *world) {
	stored := w.webReplica()
	w.do(fsm.CheckReplica.Entry(fsm.ReplicaCheck{Replica: stored.Name, Revision: stored.Modified, Node: "node2", Epoch: w.epoch("node2"),
		Problem: "its file is missing"}))
}

func threeScheduled(w *world) {
	w.addDiskToWeb()
	w.editWeb(func(vm *api.VM) { vm.Snapshots = &api.SnapshotSchedule{Every: day, KeepLast: 10} })
	w.takeSnapshots(true)
	w.pass(3*day, day)
}

func aged(w *world) { w.now = w.now.Add(100 * time.Hour) }
