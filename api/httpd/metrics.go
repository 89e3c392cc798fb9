package httpd

import (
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

// visibleMetrics omits the series of the objects that a deny rule hides from the caller.
func (x *exchange) visibleMetrics() ([]*dto.MetricFamily, error) {
	r, err := x.rules()
	if err != nil {
		return nil, err
	}
	families, err := x.s.Metrics().Gather()
	if !(caller{x}).HasDenyRules() {
		return families, err
	}
	filter := x.notDenied(r, x.s.cfg.Cluster.State().Read())
	for _, family := range families {
		family.Metric = slices.DeleteFunc(family.Metric, func(m *dto.Metric) bool {
			return filter.Hidden(objectsOfSeries(family.GetName(), m)...) != ""
		})
	}
	return slices.DeleteFunc(families, func(family *dto.MetricFamily) bool { return len(family.Metric) == 0 }), err
}

// kindsByMetric says what the label "name" stands for, by the prefix of a metric without the label "kind".
var kindsByMetric = map[string]string{
	"debvisor_backup_":           api.KindVM,
	"debvisor_budget_":           api.KindBudget,
	"debvisor_device_":           api.KindDevicePool,
	"debvisor_job_":              api.KindJob,
	"debvisor_license_":          api.KindLicense,
	"debvisor_replication_":      api.KindRecoveryPlan,
	"debvisor_software_license_": api.KindSoftwareLicense,
}

// objectsOfSeries lists the objects that the labels of a series name, as KIND/KEY.
func objectsOfSeries(family string, m *dto.Metric) (objects []string) {
	labels := map[string]string{}
	for _, label := range m.GetLabel() {
		labels[label.GetName()] = label.GetValue()
	}
	add := func(kindName, name string) {
		if kind, ok := api.LookupKind(kindName); ok && name != "" {
			objects = append(objects, kindName+"/"+kind.Key(labels[api.KindTenant], name))
		}
	}
	add(api.KindVM, labels[api.KindVM])
	add(api.KindPool, labels[api.KindPool])
	add(labels["kind"], labels["name"])
	if strings.HasPrefix(family, "debvisor_backup_") {
		add(api.KindBackupStore, labels["store"])
	}
	for prefix, kind := range kindsByMetric {
		if strings.HasPrefix(family, prefix) {
			add(kind, labels["name"])
		}
	}
	return objects
}
