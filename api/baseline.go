package api

import (
	"strings"
	"time"
)

// KindBaseline is the kind of Baseline.
const KindBaseline = "baseline"

var baselineKind = describe[Baseline](Kind{Name: KindBaseline, Plural: "baselines", Access: AccessInfrastructure, Since: 2})

// Limits of baselines.
const (
	BaselineMetricsMax = 8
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

// Baseline is the normal behavior of a VM, node or pool. Its name is vm.TENANT.NAME, node.NAME or pool.NAME.
type Baseline struct {
	Meta
	Kind      string           `json:"kind"`   // vm, node or pool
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
	checkOneOf(&p, "kind", b.Kind, KindVM, KindNode, KindPool)
	p.addErr(CheckDetector("detector", b.Detector))
	checkText(&p, "size", b.Size, NameLengthMax)
	if len(b.Metrics) > BaselineMetricsMax {
		_ = p.add("metrics", "has %d entries", len(b.Metrics)).Allow("at most %d", BaselineMetricsMax)
		return p.err()
	}
	for _, m := range b.Metrics {
		if n := len(m.Hourly); !metricName.MatchString(m.Metric) || n != 0 && n != 24 || len(m.Low) != n || len(m.High) != n {
			_ = p.add("metrics", "has an invalid entry").Allow("the name of a metric, and 24 or no values in hourly, low and high")
		}
	}
	return p.err()
}

// CheckDetector accepts the name of a detector, and the empty text for the default.
func CheckDetector(field, name string) *Error {
	switch name {
	case "", DetectorEnvelope, DetectorZScore, DetectorIQR, DetectorEWMA:
		return nil
	}
	return Invalid(field, "is %q", CleanText(name, NameLengthMax)).Allow("envelope, zscore, iqr or ewma")
}
