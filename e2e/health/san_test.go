package health_test

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func setUpSAN(w *world) {
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("san"), Driver: api.PoolSAN, SAN: &api.SANPool{VolumeGroup: "vms"}}))
	for node := range w.hosts {
		w.reportNode(node, func(*fsm.NodeReport) {})
	}
}

func sanPromises() []promise {
	node3 := fsm.SANCaller{Pool: "san", Node: "node3", Epoch: 1}
	lock := func(w *world) {
		w.do(fsm.LockSAN.Entry(fsm.SANLockRequest{SANCaller: node3, Purpose: api.SANTag, Volume: uuid(50)}))
	}
	unlock := func(w *world) {
		w.do(fsm.UnlockSAN.Entry(fsm.SANUnlock{SANCaller: node3, Grant: fsm.SANGroups.Get(w.view(), "san").Lock.Grant}))
	}
	die := func(w *world) {
		w.silent["node3"] = true
		w.do(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node3", Epoch: 1, Seq: fsm.Leases.Get(w.view(), "node3").Seq}))
	}
	confirmOff := agreeing("made sure that it is powered off").run("node confirm-off node3").then(func(w *world) {
		delete(w.silent, "node3") // its return releases nothing, but ends node_down
		w.register("node3")
	})
	return []promise{{kind: api.KindPool, name: "san", code: api.EventPoolLocked, setUp: setUpSAN, faults: []fault{
		{"a command hangs", lock, byHand("paths of node node3", unlock)},
		{"the holder of the lock dies", func(w *world) {
			lock(w)
			die(w)
		}, confirmOff},
		{"a dead node holds a deleted volume", func(w *world) {
			w.must(fsm.Volumes.Put(&api.Volume{Meta: owned("old"), Pool: "san", Node: "node1", SizeBytes: api.GiB}))
			w.do(fsm.HoldSAN.Entry(fsm.SANHoldRequest{SANCaller: node3, Volume: fsm.Volumes.Get(w.view(), "default/old").ID}))
			die(w)
			w.call("root", http.MethodDelete, "/v1/volumes/old?purge=true", "")
		}, confirmOff},
		{"a maintenance is forgotten", func(w *world) {
			w.call("root", http.MethodPatch, "/v1/pools/san", `{"san":{"maintenance":true}}`)
		}, agreeing("your own LVM commands").run("pool set san --maintenance=false")},
	}}}
}
