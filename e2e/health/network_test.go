package health_test

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// probesOfNode3 sets the largest probe that passes between node3 and the other nodes.
func probesOfNode3(size int) func(*world) {
	return func(w *world) {
		for name, host := range w.hosts {
			host.Overlay = &service.OverlayReport{Sizes: []int{64, 1500}, Largest: map[string]int{"node1": 1500, "node2": 1500, "node3": size}}
			if name == "node3" {
				host.Overlay.Largest = map[string]int{"node1": size, "node2": size}
			}
		}
	}
}

func networkPromises() []promise {
	repair := probesOfNode3(1500)
	return []promise{{kind: api.KindNetwork, name: "inside", code: api.EventOverlayBroken,
		setUp: func(w *world) {
			w.must(fsm.Networks.Put(&api.Network{Meta: owned("inside"), Driver: api.NetworkIsolated, Span: api.SpanCluster}))
			repair(w)
		},
		faults: []fault{
			{"blocked port", probesOfNode3(0), byHand("open UDP port", repair)},
			{"small MTU", probesOfNode3(64), byHand("MTU", repair)},
			inReport("no VXLAN", "node3", "needs VXLAN", func(r *fsm.NodeReport) {
				r.Network.Problems = []api.NetworkProblem{{Network: "default/inside", Reason: "the kernel does not support VXLAN"}}
			}),
		}}}
}
