package fsm_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// withBackup is a cluster with the backup "found" of the VM "web", and the epoch of its node.
func withBackup(t *testing.T) (*cluster, uint64) {
	t.Helper()
	c := newCluster(t)
	epoch := c.upgradable()
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: 2}))
	c.do(fsm.AttachBackupStore.Entry(fsm.StoreAttach{Name: "vault", Task: "attach",
		Store:       &api.BackupStore{Name: "vault", URL: "/b/vault"},
		RecoveryKey: fsm.Sealed{Ciphertext: []byte("c"), DataKey: []byte("d"), KeyID: "k"}}))
	c.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "attach", Node: "node1", Epoch: epoch}))
	web := vm("web")
	web.ID = nodeID(7)
	c.do(fsm.ReportBackupWork.Entry(fsm.BackupWork{Task: "attach", Node: "node1", Epoch: epoch, Attempt: 1,
		Definition: &api.BackupDefinition{VM: web},
		Found: &api.Backup{Name: "found", Tenant: api.DefaultTenant, VM: "web", VMID: web.ID,
			Manifest: nodeID(8), Time: c.now,
			Disks: []api.BackupDisk{{Name: "root", Pool: fsm.DefaultPool, SizeBytes: api.GiB}}}}))
	mustPut(c, fsm.Pools.Put, api.Pool{Name: "nfs", Driver: api.PoolDir, Path: "/mnt/nfs", Shared: true})
	return c, epoch
}

// restoringLive restores "web" live, and returns the report that has made its replica ready.
func restoringLive(t *testing.T) (*cluster, fsm.ReplicaReport) {
	t.Helper()
	c, epoch := withBackup(t)
	plan, _, err := fsm.PlanRestore(c.f.Read(), "default/found", api.RestoreBackupArgs{Live: true})
	if err != nil {
		t.Fatal(err)
	}
	c.do(fsm.RestoreBackup.Entry(plan))
	i := fsm.Instances.Get(c.f.Read(), plan.VM.ID)
	c.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: "node1", Epoch: epoch}))
	ready := fsm.ReplicaReport{Kind: api.KindVolume, OfID: c.onlyReplica().OfID, Node: "node1", Epoch: epoch, Pool: fsm.DefaultPool,
		State: api.ReplicaReady, SizeBytes: api.GiB}
	c.do(fsm.ReportReplica.Entry(ready))
	return c, ready
}

func TestAVolumeThatIsRestoredLiveStaysWithItsGuest(t *testing.T) {
	t.Parallel()
	c, report := restoringLive(t)
	task := func(verb, kind, object, args string) fsm.Outcome {
		return c.propose(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "task", Verb: verb, Kind: kind, Object: object, Args: []byte(args)}))
	}
	bare, larger := *fsm.VMs.Get(c.f.Read(), "default/web"), *fsm.Volumes.Get(c.f.Read(), "default/web-root")
	clone := api.Volume{Name: "clone", Tenant: api.DefaultTenant, Pool: fsm.DefaultPool, Source: "web-root"}
	bare.Disks, larger.SizeBytes = nil, 2*api.GiB
	for name, out := range map[string]fsm.Outcome{
		"snapshot": task(api.TaskSnapshot, api.KindVM, "default/web", `{"name":"s"}`),
		"migrate":  task(api.TaskMigrate, api.KindVM, "default/web", `{}`),
		"template": task(api.TaskTemplate, api.KindVM, "default/web", `{"image":"i","disk":"root"}`),
		"backup":   task(api.TaskBackup, api.KindVM, "default/web", `{"store":"vault"}`),
		"move":     task(api.TaskMoveVolume, api.KindVolume, "default/web-root", `{"pool":"nfs"}`),
		"clone":    put(c, fsm.Volumes.Put, clone),
		"grow":     put(c, fsm.Volumes.Put, larger),
		"detach":   put(c, fsm.VMs.Put, bare),
	} {
		if out.Err == nil || !strings.Contains(out.Err.Error(), "is still being restored") {
			t.Errorf("%s: got %v, want a refusal because of the restore", name, out.Err)
		}
	}
	report.Filled = true
	c.do(fsm.ReportReplica.Entry(report))
	if out := task(api.TaskSnapshot, api.KindVM, "default/web", `{"name":"s"}`); out.Err != nil {
		t.Errorf("a snapshot of the filled volume: %v", out.Err)
	}
}

func TestDeletingTheVMEndsItsLiveRestore(t *testing.T) {
	t.Parallel()
	c, _ := restoringLive(t)
	c.do(fsm.VMs.Delete(api.DefaultTenant, "web", fsm.VMs.Get(c.f.Read(), "default/web").Modified))
	if fsm.VolumeRestores.Len(c.f.Read()) != 0 || !c.onlyReplica().Delete {
		t.Errorf("the restore or its replica stays: %+v", c.onlyReplica())
	}
}

func TestALiveRestoreNeedsALocalDirectoryPool(t *testing.T) {
	t.Parallel()
	c, _ := withBackup(t)
	_, _, planned := fsm.PlanRestore(c.f.Read(), "default/found", api.RestoreBackupArgs{Live: true, Pool: "nfs"})
	plan, _, _ := fsm.PlanRestore(c.f.Read(), "default/found", api.RestoreBackupArgs{Pool: "nfs"})
	plan.Live = true
	for _, err := range []*api.Error{planned, c.propose(fsm.RestoreBackup.Entry(plan)).Err} {
		if err == nil || !strings.Contains(err.Next, "volume move") {
			t.Errorf("got %v, want a refusal with the next step", err)
		}
	}
}

func TestAVMThatIsDeletedDuringItsRestoreLeavesNoItemWithoutDisks(t *testing.T) {
	t.Parallel()
	c, _ := withBackup(t)
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.Version7}))
	plan, _, err := fsm.PlanRestore(c.f.Read(), "default/found", api.RestoreBackupArgs{})
	if err != nil {
		t.Fatal(err)
	}
	c.do(fsm.RestoreBackup.Entry(plan))
	web := fsm.VMs.Get(c.f.Read(), "default/web")
	c.do(fsm.VMs.Delete(web.Tenant, web.Name, web.Modified))
	for item := range fsm.Trash.All(c.f.Read()) {
		t.Errorf("the trash has %s, which cannot be restored", item.Name)
	}
}
