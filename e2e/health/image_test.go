package health_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/vm/lib/spareimage"
)

func declareGolden(w *world) {
	content := make([]byte, api.MiB)
	w.writeFile("golden.raw", content)
	sum := fmt.Sprintf("%x", sha256.Sum256(content))
	w.must(fsm.Images.Put(&api.Image{Meta: owned("golden"), Format: api.FormatRaw, SHA256: sum, SizeBytes: api.MiB}))
}

func uploadGolden(w *world, node string) {
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindImage, OfID: fsm.Images.Get(w.view(), "default/golden").ID, Node: node,
		Epoch: w.epoch(node), Pool: fsm.DefaultPool, State: api.ReplicaReady}))
}

func imagePromises() []promise {
	copied := func(w *world) { uploadGolden(w, "node2") }
	upload := run("image upload golden --file golden.raw")
	return []promise{{kind: api.KindImage, name: "golden", code: api.EventImageMissing, lossOnly: true, faults: []fault{
		{"it is never uploaded", func(w *world) {
			declareGolden(w)
			w.pass(day, time.Hour)
		}, upload},
		{"its only node is removed", func(w *world) {
			w.addNode(4)
			declareGolden(w)
			uploadGolden(w, "node4")
			w.pass(day, time.Hour)
			w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node4", Epoch: w.epoch("node4")}))
			w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node4", Force: true}))
		}, upload},
	}}, {kind: api.KindImage, name: "golden", code: api.EventImageOnOneNode, lossOnly: true, faults: []fault{
		{"the other nodes have no room", func(w *world) {
			reportLocal(w, "node2", api.PoolStatus{FreeBytes: api.MiB})
			reportLocal(w, "node3", api.PoolStatus{FreeBytes: api.MiB})
			declareGolden(w)
			uploadGolden(w, "node1")
		}, byHand("2 MiB free in the pool local", copied)},
		{"its second node is off, and the others have no room", func(w *world) {
			w.addNode(4)
			reportLocal(w, "node2", api.PoolStatus{FreeBytes: api.MiB})
			reportLocal(w, "node3", api.PoolStatus{FreeBytes: api.MiB})
			declareGolden(w)
			uploadGolden(w, "node1")
			uploadGolden(w, "node4")
			w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node4", Epoch: w.epoch("node4")}))
		}, byHand("another node is up", func(w *world) { w.register("node4") })},
		{"its copy does not finish", func(w *world) {
			declareGolden(w)
			uploadGolden(w, "node1")
			w.pass(day, time.Hour)
		}, byHand("read the agent's log", copied)},
	}}}
}

func reportLocal(w *world, node string, status api.PoolStatus) {
	status.Pool = fsm.DefaultPool
	w.reportNode(node, func(r *fsm.NodeReport) { r.Pools = []api.PoolStatus{status} })
}

func TestWhichNodeMakesTheSecondCopyOfAnImage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	declareGolden(w)
	want := func(when, node string) {
		t.Helper()
		view := w.view()
		image := fsm.Images.Get(view, "default/golden")
		replicas := slices.Collect(fsm.Replicas.By(view, "of_id", image.ID))
		if got := spareimage.SecondHolder(image, replicas, fsm.Nodes.All(view), fsm.Pools.Get(view, fsm.DefaultPool)); got != node {
			t.Errorf("%s: the second holder is %q, want %q", when, got, node)
		}
	}
	roomy := api.PoolStatus{FreeBytes: 50 * api.GiB}
	encrypted := api.PoolStatus{FreeBytes: 50 * api.GiB, Encryption: api.EncryptionVerified}
	want("before the upload", "")
	uploadGolden(w, "node1")
	reportLocal(w, "node2", api.PoolStatus{FreeBytes: api.MiB})
	want("node2 has no room", "node3")
	reportLocal(w, "node2", roomy)
	reportLocal(w, "node1", encrypted)
	want("only the source is encrypted", "")
	reportLocal(w, "node2", encrypted)
	want("node2 is encrypted too", "node2")
	uploadGolden(w, "node3")
	want("two nodes have it", "")
}

func TestARemovalNamesTheImagesThatAreLostWithItsNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addNode(4)
	declareGolden(w)
	warns := func() bool {
		var plan api.Plan
		if err := json.Unmarshal(w.call("root", http.MethodDelete, "/v1/nodes/node4?force=true&plan=true", ""), &plan); err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(plan.NoteDetails, func(n api.Note) bool { return n.Code == "image_lost" })
	}
	uploadGolden(w, "node4")
	if !warns() {
		t.Error("the only copy is lost without a warning")
	}
	uploadGolden(w, "node1")
	if warns() {
		t.Error("an image with another copy is called lost")
	}
}

func TestADrainDoesNotWarnOfAnImageThatItCopies(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	reportLocal(w, "node2", api.PoolStatus{FreeBytes: api.MiB})
	declareGolden(w)
	uploadGolden(w, "node3")
	plan := string(w.call("root", http.MethodPost, "/v1/nodes/node3/drain?plan=true", "{}"))
	if !strings.Contains(plan, `"kind":"replica"`) || strings.Contains(plan, api.EventImageOnOneNode) {
		t.Errorf("the plan is %s", plan)
	}
}
