package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// deviceMetrics report the use of device pools.
type deviceMetrics struct {
	server  *cluster.Server
	devices *prometheus.Desc
}

func newDeviceMetrics(server *cluster.Server) *deviceMetrics {
	return &deviceMetrics{server, prometheus.NewDesc("debvisor_device_pool_devices",
		"Passthrough devices of a pool by state: reserved, or free on a live node.", []string{"name", "state"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *deviceMetrics) Describe(out chan<- *prometheus.Desc) { out <- m.devices }

// Collect implements prometheus.Collector.
func (m *deviceMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	for pool := range fsm.DevicePools.All(view) {
		reserved, free := fsm.DevicePoolUse(view, pool)
		out <- prometheus.MustNewConstMetric(m.devices, prometheus.GaugeValue, float64(reserved), pool.Name, "reserved")
		out <- prometheus.MustNewConstMetric(m.devices, prometheus.GaugeValue, float64(free), pool.Name, "free")
	}
}
