package health_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// withStoreBesideVM backs up the VM db to a disk of its own node, and to a share that this node has mounted.
func withStoreBesideVM(w *world) {
	for _, name := range []string{"usb", "share"} {
		w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named(name), URL: "/" + name, Node: "node2"}))
	}
	w.hosts["node2"].LocalStores = []string{"usb"}
	w.startVM(goldVM("db"))
	w.loops = append(w.loops, w.runBackups)
	w.settle()
	w.backUpDB("share")
	w.backUpDB("usb")
}

func (w *world) backUpDB(store string) {
	w.call("root", http.MethodPost, "/v1/vms/db/backup", `{"store": "`+store+`", "name": "`+store+`"}`)
	w.settle()
}

func copyPromises() []promise {
	return []promise{{kind: api.KindVM, name: "db", code: api.EventCopiesOnOneHost, setUp: withStoreBesideVM, faults: []fault{
		{"the backup on the share is deleted",
			func(w *world) { w.call("root", http.MethodDelete, "/v1/backups/share", "") },
			agreeing("not on node node2").run("backup create db --store share")},
		{"a local disk is mounted instead of the share",
			func(w *world) { w.hosts["node2"].LocalStores = []string{"usb", "share"} },
			byHand("not on node node2", func(w *world) {
				w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("vault"), URL: "/vault", Node: "node3"}))
				w.settle()
			}).run("backup create db --store vault")},
	}}}
}

func TestARecoveredClusterAdvisesGivingUpOnlyNodesWithVMs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.do(fsm.RecoverCluster.Entry(fsm.ClusterRecover{Node: "node1"}))
	w.silent = map[string]bool{"node2": true, "node3": true}
	w.settle()
	for node, hasVMs := range map[string]bool{"node2": true, "node3": false} {
		p := promise{kind: api.KindNode, name: node, code: api.EventNodeDown}
		c := p.worstOf(get[[]api.Condition](w, "/v1/conditions"))
		if c.State != api.ConditionFailing || (c.Next == "debvisor node confirm-off "+node+" --plan") != hasVMs {
			t.Errorf("%s: got %+v", node, c)
		}
	}
}

func (w *world) wantNote(edit, text string, want bool) {
	w.Helper()
	plan := w.planned("root", edit)
	if plan == nil || strings.Contains(strings.Join(plan.Notes, "\n"), text) != want {
		w.Errorf("%s: want %q: %t, got %+v", edit, text, want, plan)
	}
}

func TestThePlanOfConfirmOffNamesEachVM(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withStoreBesideVM(w)
	edit := fmt.Sprintf(`POST nodes/node2/confirm-off {"epoch":%d}`, w.epoch("node2"))
	w.wantNote(edit, "vm default/web restarts on another node", true)
	w.wantNote(edit, "vm db cannot start without its disks on node node2, and no usable copy", true)
	w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("vault"), URL: "/vault", Node: "node3"}))
	w.settle()
	w.backUpDB("vault")
	w.wantNote(edit, "recover it from a copy, e.g. backup vault", true)
}

func TestTheRemovalOfANodeAdvisesARecoveryOnlyWithACopy(t *testing.T) {
	t.Parallel()
	for _, backedUp := range []bool{false, true} {
		w := newWorld(t)
		withStoreBesideVM(w)
		w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/db-root").ID,
			Node: "node2", Epoch: w.epoch("node2"), State: api.ReplicaReady, SizeBytes: api.MiB}))
		if backedUp {
			w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("vault"), URL: "/vault", Node: "node3"}))
			w.settle()
			w.backUpDB("vault")
		}
		w.confirmOff("node2")
		const edit = "DELETE nodes/node2?force=true"
		w.wantNote(edit, "no usable copy is listed as available", !backedUp)
		w.wantNote(edit, "vm recover --lost", backedUp)
	}
}

func TestARecoveryAsksAfterARestoreThatNoForkRecords(t *testing.T) {
	t.Parallel()
	w := newWorldAt(t, fsm.VersionDiskRecovery)
	withStoreBesideVM(w)
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/db-root").ID, Node: "node2",
		Epoch: w.epoch("node2"), State: api.ReplicaReady, SizeBytes: api.MiB}))
	w.must(fsm.BackupStores.Put(&api.BackupStore{Meta: named("vault"), URL: "/vault", Node: "node3"}))
	w.settle()
	w.backUpDB("vault")
	w.call("root", http.MethodPost, "/v1/vms/db/backup", `{"store": "vault", "name": "replaced", "safety": true}`)
	w.settle()
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node2", Epoch: w.epoch("node2")}))
	w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node2", Force: true}))
	answer := w.request("root", http.MethodPost, "/v1/vms/db/recover", "{}")
	if answer.Code != http.StatusConflict || !strings.Contains(answer.Body.String(), "--from backup/replaced") {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func TestADiskThatWasLeftBehindIsDatedByTheLastContact(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	boot := func(id string) {
		node := fsm.Nodes.Get(w.view(), "node2")
		w.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: node.ID, PrevEpoch: node.Epoch, Nonce: id, BootID: id, Address: node.Address,
			ClusterVersion: fsm.VersionMax}))
	}
	w.addStandby()
	w.now = w.now.Add(time.Minute)
	boot("first")
	contact := w.now
	want := func(when string) {
		t.Helper()
		copies := get[api.DataCopies](w, "/v1/vms/web/copies").Items
		at := slices.IndexFunc(copies, func(c api.DataCopy) bool { return c.Node == "node2" })
		if at < 0 || !copies[at].Time.Equal(contact) {
			t.Errorf("%s, want a disk of %v on node2, got %+v", when, contact, copies)
		}
	}
	w.now = w.now.Add(time.Hour)
	w.failOverToStandby()
	want("while its node is off")
	w.now = w.now.Add(time.Hour)
	boot("second")
	want("after its node has returned")
}
