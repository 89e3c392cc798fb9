package health_test

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func imagePromises() []promise {
	declare := func(w *world) {
		content := make([]byte, api.MiB)
		w.writeFile("golden.raw", content)
		sum := fmt.Sprintf("%x", sha256.Sum256(content))
		w.must(fsm.Images.Put(&api.Image{Meta: owned("golden"), Format: api.FormatRaw, SHA256: sum, SizeBytes: api.MiB}))
	}
	uploadTo := func(w *world, node string) {
		w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindImage, OfID: fsm.Images.Get(w.view(), "default/golden").ID, Node: node,
			Epoch: w.epoch(node), Pool: fsm.DefaultPool, State: api.ReplicaReady}))
	}
	upload := run("image upload golden --file golden.raw")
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
