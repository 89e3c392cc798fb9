package flag

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/fsm"
)

// RegisterMetrics registers the metrics of flags, and returns the counter of evaluations. They belong to the API, which
// evaluates flags without a daemon.
func RegisterMetrics(registry prometheus.Registerer, read func() *fsm.View) *prometheus.CounterVec {
	evaluations := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "debvisor_flag_evaluations_total",
		Help: "Feature flags evaluated by this node, by reason."}, []string{"reason"})
	registry.MustRegister(evaluations, gauge(read, "enabled", true), gauge(read, "disabled", false))
	return evaluations
}

func gauge(read func() *fsm.View, state string, enabled bool) prometheus.Collector {
	opts := prometheus.GaugeOpts{Name: "debvisor_flags", Help: "Feature flags, by state.", ConstLabels: prometheus.Labels{"state": state}}
	return prometheus.NewGaugeFunc(opts, func() (count float64) {
		for f := range fsm.Flags.All(read()) {
			if f.Enabled == enabled {
				count++
			}
		}
		return count
	})
}
