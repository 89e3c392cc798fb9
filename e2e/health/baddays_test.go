package health_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies"
)

func (w *world) confirmOff(node string) {
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: node, Epoch: w.epoch(node)}))
}

func (w *world) incidentRow(vm string) copies.IncidentVM {
	w.Helper()
	for _, incident := range get[[]copies.Incident](w, "/v1/incidents") {
		for _, row := range incident.VMs {
			if row.VM == vm {
				return row
			}
		}
	}
	w.Fatalf("no incident lists vm %s", vm)
	return copies.IncidentVM{}
}

func TestTheLossOfWritesDoesNotGrowWithTheDowntime(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.now = w.now.Add(10 * time.Minute)
	w.confirmOff("node2")
	accepted := w.incidentRow("db").Loss
	w.now = w.now.Add(time.Hour)
	w.call("root", http.MethodPost, "/v1/vms/db/recover", `{}`)
	if got := w.incidentRow("db"); accepted < 10*time.Minute || got.Loss != accepted {
		t.Errorf("the loss was %s before the recovery, and afterward: %+v", accepted, got)
	}
}

func TestABackupThatAnotherNodeCanReadIsOffered(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.confirmOff("node2")
	w.confirmOff("node3")
	for _, read := range []bool{true, false} {
		revision := fsm.BackupStores.Get(w.view(), "vault").Modified
		w.do(fsm.ReportStoreProbe.Entry(fsm.StoreProbe{Name: "vault", Revision: revision, ReadWithoutNode: read}))
		if got := w.incidentRow("db"); (got.Outcome == "recoverable") != read {
			t.Errorf("read without its node: %t: got %+v", read, got)
		}
	}
}

func TestAShareThatTheUserHasMountedOutlastsItsNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withStoreBesideVM(w)
	w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("disk3"), URL: "/disk3", Node: "node3"}))
	w.hosts["node3"].LocalStores = []string{"disk3"}
	w.cli("backup-policy", "create", "daily", "--store", "share", "--vms", "tier=gold", "--every", "24h")
	w.settle()
	for edit, risky := range map[string]bool{
		`PATCH backup_policies/daily {"store":"disk3"}`: true,
		`PATCH backup_stores/share {"node":"node3"}`:    false,
	} {
		if plan := w.planned("root", edit); plan == nil || (len(plan.Risks) > 0) != risky {
			t.Errorf("%s: got %+v", edit, plan)
		}
	}

	w.hosts["node2"].LocalStores = []string{"usb", "share"}
	w.call("root", http.MethodPost, "/v1/vms/db/backup", `{"store": "share"}`)
	w.settle()
	vms := get[api.BackupStatus](w, "/v1/backup_status").VMs
	if !slices.ContainsFunc(vms, func(s api.VMBackupStatus) bool { return s.VM == "db" && s.Protection == api.ProtectionAtRisk }) {
		t.Errorf("all copies are on one host: got %+v", vms)
	}
	w.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: "node2", Voter: true}))
	w.wantNote(`PUT backup_stores/new {"url":"/new"}`, "on node node2, which also has the disks of VMs", true)
}

func TestAVolumeThatWasPurgedWithItsNodeCanBeDiscarded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	record := fsm.RecordOfVM(w.view(), fsm.VMs.Get(w.view(), "default/scratch"))
	v := fsm.Volumes.Get(w.view(), "default/scratch-root")
	stored := fsm.Replicas.Get(w.view(), api.ReplicaName(v.ID, "node2"))
	found := api.UnknownVolume{ID: v.ID, SizeBytes: api.GiB, Record: fsm.RecordOfVolume(w.view(), v, stored)}
	w.cli("vm", "delete", "scratch", "--yes")
	w.confirmOff("node2")
	w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node2", Force: true}))

	w.addNode(4)
	w.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node4", Epoch: 1, Pool: v.Pool, Volumes: []api.UnknownVolume{found}}))
	w.do(fsm.ReportVMRecord.Entry(fsm.VMRecordReport{Node: "node4", Epoch: 1, Record: record}))
	unknown := func(c *service.Condition) bool {
		return c.Code == api.EventVolumeUnknown && c.State == api.ConditionFailing
	}
	at := slices.IndexFunc(w.conditions(), unknown)
	if at < 0 || !strings.Contains(w.conditions()[at].Advice.Command, "volume discard "+v.ID) {
		t.Fatalf("got %+v", w.conditions())
	}
	w.cli("volume", "discard", v.ID, "--yes")
	if slices.ContainsFunc(w.conditions(), unknown) {
		t.Errorf("after the discard: %+v", w.conditions())
	}
}

func TestTheRemovalOfANodeOffersToSaveItsTrash(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.cli("volume", "create", "old", "--size", "1GiB", "--node", "node3")
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/old").ID,
		Node: "node3", Epoch: w.epoch("node3"), State: api.ReplicaReady, SizeBytes: api.GiB}))
	w.cli("volume", "delete", "old", "--yes")
	w.wantNote("DELETE nodes/node3", "debvisor trash restore volume/old", true)
}

func TestFewerVotersAreARisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	want := func(edit string, risky bool) {
		t.Helper()
		plan := w.planned("root", edit)
		if plan == nil || slices.ContainsFunc(plan.Risks, func(r api.Risk) bool { return strings.Contains(r.Text, "voters") }) != risky {
			t.Errorf("%s: got %+v", edit, plan)
		}
	}
	want(`PATCH config/cluster {"voters":1}`, true)
	want(`PATCH config/cluster {"voters":3}`, false)
	want("DELETE nodes/node3", true)
	w.confirmOff("node3")
	want("DELETE nodes/node3", false)
}

func TestALongerWaitForAStandbyIsARisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.applyEdit(`PATCH vms/db {"standby":{"rpo_ns":60000000000}}`)
	w.wantNote(`PATCH vms/db {"standby":{"wait_ns":3600000000000}}`, "the wait before its failover", true)
}

func TestARecoveryContinuesAnInterruptedRestore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.now = w.now.Add(time.Hour)
	w.call("root", http.MethodPost, "/v1/vms/db/backup", `{"store": "vault", "name": "ruined"}`)
	w.settle()
	w.now = w.now.Add(time.Hour)
	w.call("root", http.MethodPost, "/v1/vms/db/stop", `{"force": true}`)
	w.reportVM("default/db", api.InstanceStopped, "")
	w.call("root", http.MethodPost, "/v1/backups/vault/restore", `{"replace": true, "start": true}`)
	w.confirmOff("node2")
	if got := w.incidentRow("db"); got.Outcome != "recoverable" || got.Copy != "backup/vault" {
		t.Errorf("got %+v", got)
	}
}

func TestTheStepOfAnIncidentCountsAllTenants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withOneOfTwoBackedUp(w)
	w.confirmOff("node2")
	if got := get[[]copies.Incident](w, "/v1/incidents?tenant=acme")[0]; got.Step != "recover" || len(got.VMs) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestAPossibleDiskIsAdoptedIntoTheTenantOfItsVM(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addTenantACME()
	found := api.UnknownVolume{ID: uuid(900), SizeBytes: api.GiB, Record: api.VolumeRecord{Tenant: "acme", VM: "db"}}
	w.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node2", Epoch: 1, Pool: fsm.DefaultPool, Volumes: []api.UnknownVolume{found}}))
	advised := func(c *service.Condition) bool {
		return c.Advice.Command == "debvisor volume adopt "+found.ID+" --tenant acme"
	}
	if !slices.ContainsFunc(w.conditions(), advised) {
		t.Errorf("got %+v", w.conditions())
	}
	w.wantNote("POST unknown-volumes/"+found.ID+"/adopt {}", "keeps its present disk", true)
}
