package daemon

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// GaugeFunc is a collector that sets its gauges at each scrape. Name its parameter g: the reference of metrics is generated from
// the calls of g.Set and g.Each.
type GaugeFunc func(g Gauges)

// Describe implements prometheus.Collector. It describes nothing, because gauges are described where they are set.
func (GaugeFunc) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f GaugeFunc) Collect(out chan<- prometheus.Metric) { f(NewGauges(out)) }

// Gauges sends the gauges of one scrape.
type Gauges struct {
	out   chan<- prometheus.Metric
	descs map[string]*prometheus.Desc
}

// NewGauges returns Gauges that add the prefix debvisor_ to each name.
func NewGauges(out chan<- prometheus.Metric) Gauges {
	return Gauges{out, map[string]*prometheus.Desc{}}
}

// Set sends one gauge. Labels are pairs of name and value, with the same names in every call for a metric.
func (g Gauges) Set(name, help string, value float64, labels ...string) {
	var names, values []string
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	if g.descs[name] == nil {
		g.descs[name] = prometheus.NewDesc("debvisor_"+name, help, names, nil)
	}
	g.out <- prometheus.MustNewConstMetric(g.descs[name], prometheus.GaugeValue, value, values...)
}

// Each sends one gauge for each value of a label.
func (g Gauges) Each(name, help, label string, counts map[string]int) {
	for value, count := range counts {
		g.Set(name, help, float64(count), label, value)
	}
}

// Limit reports how many objects of a kind exceed a limit, and returns how many do not.
func (g Gauges) Limit(kind string, objects, most int) int {
	g.Set("metrics_omitted", "Objects omitted from the metrics because there are too many of their kind.", float64(max(0, objects-most)),
		"kind", kind)
	return min(objects, most)
}

// OneIf returns 1 for true and 0 for false.
func OneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
