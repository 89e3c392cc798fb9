package health_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies"
)

func (w *world) wantIncidents(key, want string) {
	w.Helper()
	var got []string
	for _, incident := range getAs[[]copies.Incident](w, key, "/v1/incidents?tenant=*") {
		got = append(got, incident.Cause.Kind+" "+incident.Cause.Name+": "+incident.Step)
		for _, row := range incident.VMs {
			got = append(got, strings.TrimSpace(fmt.Sprintf("%s/%s %s %s", row.Tenant, row.VM, row.Outcome, row.Copy)))
		}
	}
	if strings.Join(got, ", ") != want {
		w.Errorf("%s: got %q, want %q", key, got, want)
	}
}

// withOneOfTwoBackedUp runs db and scratch on local disks of node2. Only db has a backup.
func withOneOfTwoBackedUp(w *world) {
	w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("vault"), URL: "/vault", Node: "node3"}))
	for _, name := range []string{"db", "scratch"} {
		w.startVM(goldVM(name))
		w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/"+name+"-root").ID,
			Node: "node2", Epoch: w.epoch("node2"), State: api.ReplicaReady, SizeBytes: api.MiB}))
	}
	w.loops = append(w.loops, w.runBackups)
	w.settle()
	w.backUpDB("vault")
	w.addTenantACME()
}

func TestADeadNodeIsOneIncidentWithAnOutcomeForEachVM(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.wantIncidents("root", "")
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
	w.wantIncidents("root",
		"node node2: recover, acme/db intact, default/db recoverable backup/vault, default/scratch no_copy, default/web intact")
	w.wantIncidents("acme", "node node2: remove, acme/db intact")

	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: w.epoch("node3")}))
	w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node2", Force: true}))
	w.wantIncidents("root", "node node2: recover, default/db copy_unreachable, default/scratch no_copy, node node3: remove")
	w.wantIncidents("acme", "")
}

func TestAFailedPoolIsAnIncidentUntilItReturns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.reportNode("node2", func(r *fsm.NodeReport) { r.Pools[0].Reason = "input/output error" })
	w.wantIncidents("root", "pool local: confirm, default/db recoverable backup/vault, default/scratch no_copy")
	w.wantIncidents("acme", "")
	w.reportNode("node2", func(*fsm.NodeReport) {})
	w.wantIncidents("root", "")
}

func TestADrainedNodeThatIsOffIsNoIncident(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.call("root", http.MethodPost, "/v1/nodes/node3/schedule", `{"unschedulable": true}`)
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: w.epoch("node3")}))
	w.wantIncidents("root", "")
}

func TestOnlyATenantIsSentToAnAdministratorForADeadNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addTenantACME()
	w.silent["node2"] = true
	for key, want := range map[string]bool{"acme": true, "root": false} {
		down := getAs[[]api.Condition](w, key, "/v1/conditions?tenant=acme")[0]
		if down.Code != api.EventVMDown || strings.Contains(down.Advice.Manual, "administrator") != want {
			t.Errorf("%s: got %+v", key, down)
		}
	}
}

func TestDeletingAVMWhoseOnlyDiskMayReturnIsARisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	want := func(vm string, risky bool) {
		t.Helper()
		var plan api.Plan
		body := w.call("root", http.MethodDelete, "/v1/vms/"+vm+"?plan=true", "")
		if err := json.Unmarshal(body, &plan); err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(plan.Risks, func(r api.Risk) bool { return r.Protection == service.RiskCopy }) != risky {
			t.Errorf("%s: got the risks %+v", vm, plan.Risks)
		}
	}
	want("scratch", false)
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
	want("scratch", true)
	w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node2", Force: true}))
	want("scratch", true)
	want("db", false)
}

func TestAnIncidentNamesTheCopyOfTheLastRecovery(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.call("root", http.MethodPost, "/v1/vms/db/backup", `{"store": "vault", "name": "later"}`)
	w.settle()
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
	for _, from := range []string{"backup/later", "backup/vault"} {
		w.call("root", http.MethodPost, "/v1/vms/db/stop", `{"force": true}`)
		w.call("root", http.MethodPost, "/v1/vms/db/recover", `{"all_disks": true, "from": "`+from+`"}`)
		w.settle()
		rows := getAs[[]copies.Incident](w, "root", "/v1/incidents")[0].VMs
		if !slices.ContainsFunc(rows, func(row copies.IncidentVM) bool { return row.VM == "db" && row.Copy == from }) {
			t.Errorf("after the recovery from %s: %+v", from, rows)
		}
	}
}

func TestARecoveryIsNotFinishedWhileAVMWaitsForItsLocks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
	i := w.webInstance()
	w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: "node3", Epoch: w.epoch("node3")}))
	i = w.webInstance()
	w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
		State: api.InstanceStarting, DiskLocked: true}))
	w.wantIncidents("root", "node node2: recover, default/web intact")
	w.reportVM(web, api.InstanceRunning, "")
	w.wantIncidents("root", "node node2: remove, default/web intact")
}
