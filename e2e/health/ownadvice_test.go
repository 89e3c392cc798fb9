package health_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/fsm"
)

// failing returns the worst condition of an object, which must fail.
func (w *world) failing(kind, name, code string) api.Condition {
	w.Helper()
	c := promise{kind: kind, name: name, code: code}.worstOf(get[[]api.Condition](w, "/v1/conditions"))
	if c.State != api.ConditionFailing {
		w.Fatalf("%s of %s/%s does not fail: %+v", code, kind, name, c)
	}
	return c
}

func (w *world) advises(c api.Condition, want string) {
	w.Helper()
	if !strings.Contains(c.Advice.Manual+" "+c.Advice.Command, want) {
		w.Errorf("%s: the advice is %+v, want %q", c.Reason, c.Advice, want)
	}
}

func TestAnErrorKeepsItsOwnAdvice(t *testing.T) {
	t.Parallel()
	const next, want = "add its network to outbound_allow", "Add its network to outbound_allow."
	w := newWorld(t)
	w.refusals["chat"] = api.Errorf(api.CodeForbidden, "it is a private address").Do(next)
	w.hosts["node3"].Integrations = []telemetry.Integration{{Type: telemetry.TypeAuditStream, Name: "siem", Node: "node3",
		State: telemetry.StateFailing, Detail: "it is a private address", Next: next, At: w.now}}
	w.settle()
	w.advises(w.failing(api.KindNode, "node3", api.EventIntegrationFailed), want)
	w.advises(w.failing(api.KindReceiver, "chat", api.EventReceiverFailed), want)
}

func TestAnISOWithoutAFileIsEjected(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(fsm.Images.Put(&api.Image{Meta: owned("installer"), Format: "raw", SizeBytes: api.MiB, SHA256: strings.Repeat("ab", 32)}))
	w.editWeb(func(vm *api.VM) { vm.CDROMs = []api.CDROM{{Name: "dvd", Image: "installer"}} })
	w.reportVM(web, api.InstanceFailed, "no reachable node has a copy")
	w.settle()
	start := func(w *world) { w.reportVM(web, api.InstanceRunning, "") }
	agreeing("upload it").run("vm cdrom eject web --drive dvd").then(start).
		follow(w, promise{kind: api.KindVM, name: "web", code: api.EventVMDown})
}

// withSharedWeb gives web HA, and a disk in the shared pool nas.
func withSharedWeb(w *world) {
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("nas"), Driver: api.PoolDir, Path: "/nas", Shared: true}))
	protectWeb(w)
	w.editWeb(func(vm *api.VM) { vm.Disks = []api.Disk{{Name: "root", Pool: "nas", SizeBytes: api.GiB}} })
}

func TestNoStandbyIsAdvisedForASharedDisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withSharedWeb(w)
	plan := w.cli("vm", "disk", "attach", "web", "scratch", "--size", "1GiB", "--pool", "local", "--plan")
	show := w.request("root", http.MethodGet, "/v1/vms/web/standby", "").Body.String()
	sync := w.request("root", http.MethodPost, "/v1/vms/web/standby/sync", "").Body.String()
	if strings.Contains(plan+show+sync, "--standby-rpo") || !strings.Contains(plan, "volume move web-scratch") {
		t.Errorf("got:\n%s\n%s\n%s", plan, show, sync)
	}
}

func TestAPoolOutageIsNoLackOfCapacity(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withSharedWeb(w)
	for node := range w.hosts {
		w.reportNode(node, func(r *fsm.NodeReport) {
			r.Pools[slices.IndexFunc(r.Pools, func(p api.PoolStatus) bool { return p.Pool == "nas" })].Reason = "it is not mounted"
		})
	}
	w.settle()
	if c := w.failing(api.KindVM, "web", api.EventHANotReady); c.CausedBy != "pool/nas" || strings.Contains(c.Advice.Manual, "capacity") {
		t.Errorf("got %+v", c)
	}
}

func TestTheAdviceAfterAFailoverLeadsToTheNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.failOver(web)
	w.settle()
	if c := w.failing(api.KindNode, "node2", api.EventVMsFailedOver); c.Next != "debvisor why node/node2" {
		t.Errorf("got %+v", c)
	}
}

func TestACanceledBackupIsNoFailure(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withBackups(w)
	w.settle()
	w.backups.hangs = api.TaskBackup
	w.pass(6*time.Hour, 10*time.Minute)
	w.loops = nil
	w.cli("task", "cancel", w.requested(api.TaskBackup))
	if !slices.ContainsFunc(w.backupsOfDB(), func(b *api.Backup) bool { return b.State == api.BackupFailed }) {
		t.Fatal("no backup was canceled")
	}
	for _, c := range get[[]api.Condition](w, "/v1/conditions") {
		if c.Code == api.EventBackupFailed && c.State == api.ConditionFailing {
			t.Errorf("got %+v", c)
		}
	}
}

func TestAFailedBackupDoesNotDelayTheNextRun(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withBackups(w)
	w.call("root", http.MethodPatch, "/v1/backup_policies/gold", `{"every_ns":60000000000}`)
	w.settle()
	w.backups.fails = api.TaskBackup
	w.pass(3*time.Minute, 30*time.Second)
	w.backups.fails = ""
	repaired := w.now
	w.pass(3*time.Minute, 30*time.Second)
	if got := w.protectionOfDB(); !got.NewestAt.After(repaired) {
		t.Errorf("got %+v", got)
	}
}

func TestANodeWithoutALeaseIsToldOfItsSupervisor(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: 1}))
	w.complaints["node3"] = "its lease expired"
	if out := string(w.call("root", http.MethodGet, "/v1/cluster", "")); !strings.Contains(out, "debvisor-supervisor") {
		t.Errorf("got %s", out)
	}
}
