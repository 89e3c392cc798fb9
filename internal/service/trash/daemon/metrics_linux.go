package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// trashMetrics report the deleted VMs and volumes that can be restored.
type trashMetrics struct {
	server       *cluster.Server
	items, bytes *prometheus.Desc
}

func newTrashMetrics(server *cluster.Server) *trashMetrics {
	return &trashMetrics{server: server, items: prometheus.NewDesc("debvisor_trash_items", "Deleted VMs and volumes in the trash.", nil, nil),
		bytes: prometheus.NewDesc("debvisor_trash_bytes", "Space used by the trash in a pool, across all nodes.", []string{"pool"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *trashMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.items
	out <- m.bytes
}

// Collect implements prometheus.Collector.
func (m *trashMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	out <- prometheus.MustNewConstMetric(m.items, prometheus.GaugeValue, float64(fsm.Trash.Len(view)))
	for pool := range fsm.Pools.All(view) {
		out <- prometheus.MustNewConstMetric(m.bytes, prometheus.GaugeValue, float64(fsm.TrashBytes(view, pool, "")), pool.Name)
	}
}
