package grpcd

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
)

// metrics counts calls. Every value of a label comes from the descriptors.
type metrics struct {
	calls *prometheus.CounterVec
	took  *prometheus.HistogramVec
}

func newMetrics(to prometheus.Registerer, gates ...gate) (*metrics, error) {
	m := &metrics{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "debvisor_grpc_calls_total",
			Help: "Completed gRPC calls, by method and code."}, []string{"method", "code"}),
		took: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "debvisor_grpc_call_seconds",
			Help:    "Duration of gRPC calls in seconds, by method.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 8)}, []string{"method"}),
	}
	if to == nil {
		return m, nil
	}
	all := []error{to.Register(m.calls), to.Register(m.took)}
	for _, g := range gates {
		all = append(all, to.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "debvisor_grpc_open", Help: "Open gRPC calls, by type.",
			ConstLabels: prometheus.Labels{"sort": g.name}}, func() float64 { return float64(g.open.Load()) })))
	}
	return m, errors.Join(all...)
}

func (m *metrics) observe(method string, code codes.Code, took time.Duration) {
	m.calls.WithLabelValues(method, code.String()).Inc()
	m.took.WithLabelValues(method).Observe(took.Seconds())
}
