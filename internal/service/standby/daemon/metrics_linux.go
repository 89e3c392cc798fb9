package daemon

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/standby"
)

// standbySeriesMax is how many standbys have metrics.
const standbySeriesMax = 1000

func collectors(node daemon.Node) []prometheus.Collector {
	return []prometheus.Collector{daemon.GaugeFunc(func(g daemon.Gauges) { collect(g, node) })}
}

func collect(g daemon.Gauges, node daemon.Node) {
	view := node.Cluster.State().Read()
	all := slices.Collect(fsm.LocalStandbys.All(view))
	if len(all) == 0 {
		return
	}
	for _, row := range all[:g.Limit("standby", len(all), standbySeriesMax)] {
		s := standby.Status(view, row, node.Cluster.Time())
		labels := []string{"tenant", s.Tenant, "vm", s.VM}
		g.Set("standby_state", "1 for the state of a VM's standby.", 1, "tenant", s.Tenant, "vm", s.VM, "state", s.State)
		g.Set("standby_rpo_seconds", "How far a standby may be behind.", s.RPO.Seconds(), labels...)
		g.Set("standby_max_loss_seconds", "Largest loss that an automatic failover accepts.", s.MaxLoss.Seconds(), labels...)
		if s.Loss == nil {
			continue
		}
		g.Set("standby_loss_seconds", "Span of the writes that a complete standby may lack.", s.Loss.Seconds(), labels...)
		g.Set("standby_sent_bytes", "Bytes sent in the last round, after compression.", float64(s.SentBytes), labels...)
		g.Set("standby_round_seconds", "Time that the last round took to send.", s.Duration.Seconds(), labels...)
	}
}
