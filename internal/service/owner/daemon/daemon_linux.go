// Package daemon serves the metric of objects that need a new owner.
package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/owner"
)

// New returns the service.
func New(node daemon.Node) daemon.Service {
	return daemon.Service{Collectors: []prometheus.Collector{daemon.GaugeFunc(func(g daemon.Gauges) { collect(g, node) })}}
}

func collect(g daemon.Gauges, node daemon.Node) {
	view := node.Cluster.State().Read()
	orphans := map[string]int{}
	for _, kind := range api.Kinds() {
		if kind.HasOwner() {
			orphans[kind.Name] = 0
		}
	}
	for kind, o := range owner.Objects(view) {
		if owner.Orphaned(node.API(), view, kind.Name, o) {
			orphans[kind.Name]++
		}
	}
	g.Each("orphaned_objects", "Jobs, policies, plans and hooks whose owner is gone or was demoted, by kind.", "kind", orphans)
}
