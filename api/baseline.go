package api

import (
	"strings"
	"time"
)

// KindBaseline is the kind of Baseline.
const KindBaseline = "baseline"

var baselineKind = describe[Baseline](Kind{Name: KindBaseline, Plural: "baselines", Access: AccessInfrastructure, Since: 2})

// BaselineKindMetric is Baseline.Kind for a custom metric, whose key is TENANT/NAME.
const BaselineKindMetric = "metric"

// Limits of baselines.
const (
	BaselineMetricsMax = 8
	BaselineSeriesMax  = 32                  // of a custom metric
	CustomBaselinesMax = 200                 // of a cluster
	BaselineWindow     = 28 * 24 * time.Hour // of history that a baseline is learned from
	BaselineLearning   = 3 * 24 * time.Hour  // of history before anomalies are reported
)

// Anomaly detectors.
const (
	DetectorEnvelope = "envelope"
	DetectorZScore   = "zscore"
	DetectorIQR      = "iqr"
	DetectorEWMA     = "ewma"
)

// Baseline is the normal behavior of a VM, node, pool or custom metric. Its name is vm.TENANT.NAME, node.NAME, pool.NAME or
// metric.TENANT.NAME.
type Baseline struct {
	Meta
	Kind      string           `json:"kind"`   // vm, node, pool or metric
	Object    string           `json:"object"` // its key
	ObjectID  string           `json:"object_id,omitzero"`
	Size      string           `json:"size,omitzero"`     // CPUs and memory of a VM; learning restarts when they change
	Detector  string           `json:"detector,omitzero"` // default: that of the monitoring_config
	Pinned    bool             `json:"pinned,omitzero"`   // it is not updated automatically
	Since     time.Time        `json:"since,omitzero"`    // earlier history is ignored
	LearnedAt time.Time        `json:"learned_at"`
	Metrics   []MetricBaseline `json:"metrics,omitzero"`
}

// MetricBaseline describes the five-minute means of one metric.
type MetricBaseline struct {
	Metric    string  `json:"metric"`
	Series    string  `json:"series,omitzero" since:"3"` // labels of a custom metric, e.g. queue=mail
	Samples   int     `json:"samples"`
	Mean      float32 `json:"mean"`
	Deviation float32 `json:"deviation"` // standard deviation
	P50       float32 `json:"p50"`
	P95       float32 `json:"p95"`
	P99       float32 `json:"p99"`
	// The daily pattern: for each hour of the day in UTC the median, and the 1st and 99th percentile.
	Hourly []float32 `json:"hourly,omitzero"`
	Low    []float32 `json:"low,omitzero"`
	High   []float32 `json:"high,omitzero"`
}

// BaselineName is the name of the baseline of an object.
func BaselineName(kind, key string) string { return kind + "." + strings.ReplaceAll(key, "/", ".") }

// Validate implements Object.
func (b *Baseline) Validate() error {
	var p problems
	checkOneOf(&p, "kind", b.Kind, KindVM, KindNode, KindPool, BaselineKindMetric)
	if b.Kind != BaselineKindMetric {
		return b.checkContent(&p, BaselineMetricsMax)
	}
	_, name := SplitKey(b.Object)
	p.addErr(CheckMetricName("object", name))
	return b.checkContent(&p, BaselineSeriesMax)
}

// ValidateBuiltIn is Validate for cluster version 2, which has no baselines of custom metrics.
func (b *Baseline) ValidateBuiltIn() error {
	var p problems
	checkOneOf(&p, "kind", b.Kind, KindVM, KindNode, KindPool)
	return b.checkContent(&p, BaselineMetricsMax)
}

func (b *Baseline) checkContent(p *problems, metricsMax int) error {
	const seriesBytesMax = 2 << 10 // more than the labels of a pushed series can have
	p.addErr(CheckDetector("detector", b.Detector))
	checkText(p, "size", b.Size, NameLengthMax)
	if len(b.Metrics) > metricsMax {
		_ = p.add("metrics", "has %d entries", len(b.Metrics)).Allow("at most %d", metricsMax)
		return p.err()
	}
	for _, m := range b.Metrics {
		if len(m.Series) > seriesBytesMax {
			_ = p.add("metrics", "has a series of %d bytes", len(m.Series)).Allow("at most %d", seriesBytesMax)
		}
		if n := len(m.Hourly); !metricName().MatchString(m.Metric) || n != 0 && n != 24 || len(m.Low) != n || len(m.High) != n {
			_ = p.add("metrics", "has an invalid entry").Allow("the name of a metric, and 24 or no values in hourly, low and high")
		}
	}
	return p.err()
}

var customMetricName = lazyRegexp(`^[A-Za-z][A-Za-z0-9_]{0,127}$`)

// CheckMetricName accepts the name of a metric, without :min or :max.
func CheckMetricName(field, name string) *Error {
	if !customMetricName().MatchString(name) {
		return Invalid(field, "%q is not a metric name", CleanText(name, NameLengthMax)).Allow("a name from debvisor metric list")
	}
	return nil
}

// CheckDetector accepts the name of a detector, and the empty text for the default.
func CheckDetector(field, name string) *Error {
	switch name {
	case "", DetectorEnvelope, DetectorZScore, DetectorIQR, DetectorEWMA:
		return nil
	}
	return Invalid(field, "is %q", CleanText(name, NameLengthMax)).Allow("envelope, zscore, iqr or ewma")
}
