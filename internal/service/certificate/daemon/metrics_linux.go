package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// certificateMetrics report ACME and service certificates.
type certificateMetrics struct {
	server        *cluster.Server
	end, failures *prometheus.Desc
}

func newCertificateMetrics(server *cluster.Server) *certificateMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_managed_certificate_"+name, help, []string{"kind", "name", "node"}, nil)
	}
	return &certificateMetrics{server: server, end: desc("end_timestamp_seconds", "Expiry time of an ACME or service certificate."),
		failures: desc("failures", "Consecutive failed attempts to renew an ACME or service certificate.")}
}

// Describe implements prometheus.Collector.
func (m *certificateMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.end
	out <- m.failures
}

// Collect implements prometheus.Collector.
func (m *certificateMetrics) Collect(out chan<- prometheus.Metric) {
	for s := range fsm.CertificateStates.All(m.server.State().Read()) {
		labels := []string{s.CertificateKind(), s.Certificate, s.Node}
		out <- prometheus.MustNewConstMetric(m.failures, prometheus.GaugeValue, float64(s.Failures), labels...)
		if s.Serial != "" {
			out <- prometheus.MustNewConstMetric(m.end, prometheus.GaugeValue, float64(s.NotAfter.Unix()), labels...)
		}
	}
}
