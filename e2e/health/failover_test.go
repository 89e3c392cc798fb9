package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// wantFailoverAlert checks the text of the firing alert; empty: there is none.
func (w *world) wantFailoverAlert(words string) {
	w.Helper()
	got := ""
	for a := range fsm.Alerts.By(w.view(), "firing", "vms-failed-over") {
		got += a.Summary
	}
	if !strings.Contains(got, words) || words == "" && got != "" {
		w.Fatalf("the alert says %q, want %q", got, words)
	}
}

func TestTheFailoverAlertWaitsForAnotherAttemptToStart(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.failOver(web)
	w.reportVM(web, api.InstanceFailed, "Permission denied")
	w.pass(time.Minute, 10*time.Second)
	w.wantFailoverAlert("")

	i := w.webInstance()
	w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
		State: api.InstanceFailed, GaveUp: fsm.VMs.Get(w.view(), web).Modified}))
	w.pass(20*time.Second, 10*time.Second)
	w.wantFailoverAlert("0 of 1")
}

func TestTheFailoverAlertWaitsForTheLocksOfTheLostNode(t *testing.T) {
	t.Parallel()
	for _, nodeReturns := range []bool{false, true} {
		w := newWorld(t)
		w.must(fsm.Pools.Put(&api.Pool{Meta: named("nas"), Driver: api.PoolDir, Path: "/mnt/nas", Shared: true}))
		report := func(r *fsm.NodeReport) {
			for i := range r.Pools {
				if r.Pools[i].Pool == "nas" {
					r.Pools[i].Mount = api.PoolMount{FileSystem: "nfs4", LockTimeout: 10 * time.Minute}
				}
			}
		}
		for node := range w.hosts {
			w.reportNode(node, report)
		}
		w.editWeb(func(vm *api.VM) {
			vm.HA = api.HALease
			vm.Disks = []api.Disk{{Name: "root", Pool: "nas", SizeBytes: api.GiB}}
		})
		w.failOver(web)
		w.reportVM(web, api.InstanceStarting, "its disk is locked")
		if nodeReturns {
			w.register("node2")
			w.reportNode("node2", report)
		}
		w.pass(11*time.Minute, time.Minute)
		w.wantFailoverAlert("")
		w.pass(4*time.Minute, time.Minute)
		if got := w.summariesOf(api.EventVMsFailedOver); len(got) != 1 {
			t.Errorf("long after the locks have expired, got %q", got)
		}
	}
}

func TestTheFailoverAlertFollowsTheVMsWithoutNewMessages(t *testing.T) {
	t.Parallel()
	const mail = "default/mail"
	w := newWorld(t)
	w.startVM(api.VM{Meta: owned("mail")})
	w.failOver(web, mail)
	w.reportVM(web, api.InstanceFailed, "Permission denied")
	w.reportVM(mail, api.InstanceFailed, "Permission denied")
	w.pass(4*time.Minute, time.Minute)
	w.wantFailoverAlert("0 of 2")
	sent := len(w.delivered["chat"])

	w.reportVM(web, api.InstanceRunning, "")
	w.pass(20*time.Second, 10*time.Second)
	w.wantFailoverAlert("1 of 2")
	w.reportVM(mail, api.InstanceRunning, "")
	w.pass(20*time.Second, 10*time.Second)
	w.wantFailoverAlert("2 of 2")

	index := w.view().Index()
	w.settle()
	if w.view().Index() != index {
		t.Errorf("%d entries were written although nothing changed", w.view().Index()-index)
	}
	for _, a := range w.delivered["chat"][sent:] {
		if a.Labels["event"] == api.EventVMsFailedOver {
			t.Errorf("another message says %q", a.Summary)
		}
	}
}

func TestAResolvedFailoverAlertStaysResolvedWhenAnotherNodeIsLost(t *testing.T) {
	t.Parallel()
	const plain = "default/plain"
	w := newWorld(t)
	protectWeb(w)
	w.startVM(api.VM{Meta: owned("plain")})
	restart := func(key, node string) {
		i := fsm.Instances.Get(w.view(), fsm.VMs.Get(w.view(), key).ID)
		w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: i.Name, Gen: i.Gen, Node: node, Epoch: w.epoch(node)}))
		w.reportVM(key, api.InstanceRunning, "")
		w.pass(time.Minute, 10*time.Second)
	}
	w.expireWithConsent("node2")
	restart(web, "node3")
	w.wantFailoverAlert("node2")
	w.failOver()
	restart(plain, "node1")
	w.register("node2")
	w.pass(3*time.Minute, 10*time.Second)
	w.wantFailoverAlert("")

	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: w.epoch("node3")}))
	restart(web, "node1")
	for a := range fsm.Alerts.By(w.view(), "firing", "vms-failed-over") {
		if a.Object != "node3" {
			t.Errorf("the alert of %s fires again: %s", a.Object, a.Summary)
		}
	}
	if got := w.summariesOf(api.EventVMsFailedOver); len(got) != 2 {
		t.Errorf("two failovers have the alerts %q", got)
	}
}
