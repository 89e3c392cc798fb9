package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// pluginMetrics report the state of plugins in the whole cluster.
type pluginMetrics struct {
	server         *cluster.Server
	nodes, crashes *prometheus.Desc
}

func newPluginMetrics(server *cluster.Server) *pluginMetrics {
	return &pluginMetrics{server: server,
		nodes:   prometheus.NewDesc("debvisor_plugin_nodes", "Nodes for which a plugin is enabled, by state.", []string{"plugin", "state"}, nil),
		crashes: prometheus.NewDesc("debvisor_plugin_crashes", "Crashes and hangs of a plugin since it was loaded.", []string{"plugin"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *pluginMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.nodes
	out <- m.crashes
}

// Collect implements prometheus.Collector.
func (m *pluginMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	for p := range fsm.Plugins.All(view) {
		states, crashes := map[string]float64{api.PluginFailed: 0}, 0
		for _, s := range fsm.PluginStatus(view, p) {
			states[s.State]++
			crashes += s.Crashes
		}
		out <- prometheus.MustNewConstMetric(m.crashes, prometheus.GaugeValue, float64(crashes), p.Name)
		for state, count := range states {
			out <- prometheus.MustNewConstMetric(m.nodes, prometheus.GaugeValue, count, p.Name, state)
		}
	}
}
