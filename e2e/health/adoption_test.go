package health_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

func (w *world) findUnknownVolume() {
	record := api.VolumeRecord{Tenant: api.DefaultTenant, Name: "web-root", Pool: fsm.DefaultPool, VM: "web", Disk: "root",
		VMID: fsm.VMs.Get(w.view(), web).ID, Time: w.now}
	w.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node2", Epoch: w.epoch("node2"), Pool: fsm.DefaultPool,
		Volumes: []api.UnknownVolume{{ID: uuid(900), SizeBytes: api.GiB, WrittenAt: w.now, Record: record}}}))
}

func (w *world) findNewerDisk() {
	w.findUnknownVolume()
	record := fsm.RecordOfVM(w.view(), fsm.VMs.Get(w.view(), web))
	record.Definition.Volumes[0].ID = uuid(900)
	record.Nodes = map[string]string{uuid(900): "node2"}
	w.do(fsm.ReportVMRecord.Entry(fsm.VMRecordReport{Node: "node2", Epoch: w.epoch("node2"), Record: record}))
}

// restoringOnNode1 leaves a cluster whose other hosts are missing. The former name is empty for a host without records.
func restoringOnNode1(former string) func(*world) {
	return func(w *world) {
		w.do(fsm.RehomeCluster.Entry(fsm.ClusterRehome{Node: fsm.NodeJoin{ID: uuid(11), Name: "node1", Address: "127.0.0.1:1"}}))
		w.register("node1")
		w.do(fsm.ReportRestore.Entry(fsm.RestoreReport{Node: "node1", Epoch: w.epoch("node1"), Former: former}))
	}
}

func adoptionPromises() []promise {
	adopt := run("volume adopt " + uuid(900))
	confirm := agreeing("Confirm only if the missing ones are lost").run("cluster confirm-restore")
	stopped := func(w *world) { w.reportVM(web, api.InstanceStopped, "") }
	return []promise{
		{kind: "cluster", name: "here", code: api.EventRestoreUnconfirmed, lossOnly: true,
			setUp: func(w *world) { w.do(fsm.VMs.Delete(api.DefaultTenant, "web", fsm.VMs.Get(w.view(), web).Modified)) },
			faults: []fault{
				{"hosts lost", restoringOnNode1("node1"), confirm},
				{"all records lost", restoringOnNode1(""), confirm},
			}},
		{kind: api.KindPool, name: fsm.DefaultPool, code: api.EventVolumeUnknown, lossOnly: true, faults: []fault{
			{"with a record", (*world).findUnknownVolume, adopt},
			{"without a record", func(w *world) {
				w.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node2", Epoch: w.epoch("node2"), Pool: fsm.DefaultPool,
					Volumes: []api.UnknownVolume{{ID: uuid(900), SizeBytes: api.GiB}}}))
			}, adopt},
		}},
		{kind: api.KindVM, name: "web", code: api.EventVMDisksOutdated, lossOnly: true, setUp: (*world).addDiskToWeb, faults: []fault{
			{"running", (*world).findNewerDisk, run("vm stop web").then(stopped).next(run("vm adopt-disks web"))},
			{"stopped", func(w *world) {
				w.editWeb(func(vm *api.VM) { vm.Power = api.PowerOff })
				stopped(w)
				w.findNewerDisk()
			}, run("vm adopt-disks web")},
		}},
	}
}

func TestDecliningNewerDisksEndsTheirConditions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addDiskToWeb()
	w.findNewerDisk()
	w.cli("vm", "adopt-disks", "web", "--keep-restored")
	w.cli("volume", "discard", uuid(900))
	if worst := w.conditions()[0]; worst.State == api.ConditionFailing {
		t.Errorf("got %+v", worst)
	}
}

func TestEveryConditionOfAVMWithOutdatedDisksLeadsToTheAdoption(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addDiskToWeb()
	w.findNewerDisk()
	w.reportVM(web, api.InstanceFailed, "")
	var codes []string
	for _, c := range w.conditions() {
		if c.State == api.ConditionFailing && c.Next == "debvisor vm adopt-disks web" {
			codes = append(codes, c.Code)
		}
	}
	for _, code := range []string{api.EventVMDown, api.EventVMDisksOutdated, api.EventVolumeUnknown} {
		if !strings.Contains(strings.Join(codes, " "), code) {
			t.Errorf("%s does not advise the adoption", code)
		}
	}
}

func TestOnlyAClusterAdminAdoptsOrDiscards(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addDiskToWeb()
	w.findNewerDisk()
	w.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "own", Hash: httpd.HashSecret(rootSecret), Role: api.RoleAdmin,
		Tenants: []string{api.DefaultTenant}}))
	unknown := "unknown-volumes/" + uuid(900)
	for _, path := range []string{"vms/web/adopt-disks", unknown + "/adopt", unknown + "/discard", "cluster/confirm-restore"} {
		if got := w.request("own", http.MethodPost, "/v1/"+path, "{}"); got.Code != http.StatusForbidden {
			t.Errorf("%s: got %d %s", path, got.Code, got.Body)
		}
	}
}

func TestAClusterAdminSeesUnknownVolumesWithoutATenant(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node2", Epoch: w.epoch("node2"), Pool: fsm.DefaultPool,
		Volumes: []api.UnknownVolume{{ID: uuid(900), SizeBytes: api.GiB}}}))
	w.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "own", Hash: httpd.HashSecret(rootSecret), Role: api.RoleAdmin,
		Tenants: []string{api.DefaultTenant}}))
	for key, want := range map[string]bool{"root": true, "own": false} {
		got := w.request(key, http.MethodGet, "/v1/unowned_data", "")
		if got.Code != http.StatusOK || strings.Contains(got.Body.String(), uuid(900)) != want {
			t.Errorf("key %s: got %d %s", key, got.Code, got.Body)
		}
	}
}
