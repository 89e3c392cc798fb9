package httpd

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/debvisor/debvisor/api"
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

func (x *exchange) metricsHandler() http.Handler {
	return promhttp.HandlerFor(prometheus.GathererFunc(x.visibleMetrics), promhttp.HandlerOpts{DisableCompression: true})
}

// visibleMetrics omits the series of the VMs that a deny rule hides from the caller.
func (x *exchange) visibleMetrics() ([]*dto.MetricFamily, error) {
	r, err := x.rules()
	if err != nil {
		return nil, err
	}
	families, err := x.s.Metrics().Gather()
	if !(caller{x}).HasDenyRules() {
		return families, err
	}
	view := x.s.cfg.Cluster.State().Read()
	for _, family := range families {
		family.Metric = slices.DeleteFunc(family.Metric, func(m *dto.Metric) bool {
			kind, key := objectOfSeries(family.GetName(), m)
			if kind == api.KindVM {
				return x.hidesAny(r, vmsCalled(view, key))
			}
			return namesVMs(kind) && x.hidesAny(r, x.vmsNamedBy(view, x.s.resources[kind].object(view, key)))
		})
	}
	return slices.DeleteFunc(families, func(family *dto.MetricFamily) bool { return len(family.Metric) == 0 }), err
}

func objectOfSeries(family string, m *dto.Metric) (kind, key string) {
	labels := map[string]string{}
	for _, label := range m.GetLabel() {
		labels[label.GetName()] = label.GetValue()
	}
	key = api.Key(labels[api.KindTenant], cmp.Or(labels[api.KindVM], labels["name"]))
	switch {
	case labels[api.KindVM] != "":
		return api.KindVM, key
	case labels["name"] == "":
		return "", ""
	case strings.HasPrefix(family, "debvisor_backup_"):
		return api.KindVM, key
	}
	return labels["kind"], key
}
