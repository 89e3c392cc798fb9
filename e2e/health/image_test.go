package health_test

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func imagePromises() []promise {
	declare := func(w *world) {
		w.must(fsm.Images.Put(&api.Image{Meta: owned("golden"), Format: api.FormatRaw, SHA256: strings.Repeat("a", 64), SizeBytes: api.MiB}))
	}
	uploadTo := func(w *world, node string) {
		w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindImage, OfID: fsm.Images.Get(w.view(), "default/golden").ID, Node: node,
			Epoch: w.epoch(node), Pool: fsm.DefaultPool, State: api.ReplicaReady}))
	}
	upload := func(w *world) { uploadTo(w, "node1") }
	return []promise{{kind: api.KindImage, name: "golden", code: api.EventImageMissing, lossOnly: true, faults: []fault{
		{"it is never uploaded", func(w *world) {
			declare(w)
			w.pass(day, time.Hour)
		}, upload},
		{"its only node is removed", func(w *world) {
			w.addNode(4)
			declare(w)
			uploadTo(w, "node4")
			w.pass(day, time.Hour)
			w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node4", Epoch: w.epoch("node4")}))
			w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node4", Force: true}))
		}, upload},
	}}}
}
