package httpd

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics are those of the API itself.
type metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	latency  *prometheus.HistogramVec
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "debvisor_http_requests_total",
			Help: "Completed HTTP requests, by method, route and status."}, []string{"method", "route", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "debvisor_http_request_seconds",
			Help:    "Time from the first header to the end of the response, in seconds, including blocking queries and streams.",
			Buckets: []float64{.001, .003, .01, .03, .1, .3, 1, 3, 10, 60}}, []string{"method"}),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "debvisor_http_latency_seconds",
			Help:    "Duration of requests, by class: read or write. Blocking queries, streams and transfers are omitted.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10}}, []string{"class"}),
	}
	m.registry.MustRegister(m.requests, m.seconds, m.latency)
	return m
}

// watchGate shows how many requests are inside a gate.
func (m *metrics) watchGate(g gate) {
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "debvisor_http_open",
		Help:        "HTTP requests in progress, by the concurrency limit that they count against.",
		ConstLabels: prometheus.Labels{"limit": g.name}}, func() float64 { return float64(g.open.Load()) }))
}

func (m *metrics) observe(method, route string, status int, took time.Duration) {
	switch method {
	case http.MethodGet, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete:
	default:
		method = "other"
	}
	m.requests.WithLabelValues(method, route, strconv.Itoa(status)).Inc()
	m.seconds.WithLabelValues(method).Observe(took.Seconds())
}

func (m *metrics) observeLatency(method string, took time.Duration) {
	class := "write"
	if method == http.MethodGet || method == http.MethodHead {
		class = "read"
	}
	m.latency.WithLabelValues(class).Observe(took.Seconds())
}

func (s *Server) metricsHandler() http.Handler {
	return promhttp.HandlerFor(s.Metrics(), promhttp.HandlerOpts{DisableCompression: true})
}
