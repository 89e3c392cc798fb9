package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// hostConfigMetrics report the rollouts of host configurations.
type hostConfigMetrics struct {
	server                  *cluster.Server
	version, nodes, drifted *prometheus.Desc
}

func newHostConfigMetrics(server *cluster.Server) *hostConfigMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_host_config_"+name, help, append([]string{"config"}, labels...), nil)
	}
	return &hostConfigMetrics{server: server,
		version: desc("target_version", "Version that the nodes should have, with the state of its rollout.", "state"),
		nodes:   desc("nodes", "Selected nodes, by state.", "state"),
		drifted: desc("drifted_nodes", "Nodes whose configuration has drifted from their assigned version.")}
}

// Describe implements prometheus.Collector.
func (m *hostConfigMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.version
	out <- m.nodes
	out <- m.drifted
}

// Collect implements prometheus.Collector.
func (m *hostConfigMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	for r := range fsm.HostRollouts.All(view) {
		states, drifted := map[string]float64{}, 0.0
		for _, s := range fsm.HostStatesOf(view, r.Name) {
			if states[s.State]++; len(s.Drift) > 0 {
				drifted++
			}
		}
		out <- prometheus.MustNewConstMetric(m.version, prometheus.GaugeValue, float64(r.Target), r.Name, r.State)
		out <- prometheus.MustNewConstMetric(m.drifted, prometheus.GaugeValue, drifted, r.Name)
		for state, count := range states {
			out <- prometheus.MustNewConstMetric(m.nodes, prometheus.GaugeValue, count, r.Name, state)
		}
	}
}
