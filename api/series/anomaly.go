package series

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// ObjectHistory is the past of one VM, node, pool or custom metric.
type ObjectHistory struct {
	StepSeconds int             `json:"step_seconds"`
	Metrics     []MetricHistory `json:"metrics"`
	Anomalies   []Anomaly       `json:"anomalies"`         // of the last 28 days at most, newest first
	Learning    bool            `json:"learning,omitzero"` // the history is too short to find anomalies
	Missing     []string        `json:"missing,omitzero"`  // nodes that did not answer
}

// MetricHistory is the means of one metric.
type MetricHistory struct {
	Metric string  `json:"metric"`
	Series string  `json:"series,omitzero"` // labels of a custom metric, e.g. queue=mail
	Points []Point `json:"points"`
}

// Anomaly is a period in which a metric behaved unlike its past.
type Anomaly struct {
	Metric  string        `json:"metric"`
	Series  string        `json:"series,omitzero"` // labels of a custom metric, e.g. queue=mail
	Start   time.Time     `json:"start"`
	End     time.Time     `json:"end"`
	Value   float64       `json:"value"` // at the start
	Low     float64       `json:"low"`   // of the expected range
	High    float64       `json:"high"`
	Changes []PriorChange `json:"changes,omitzero"` // of the object in the hour before
}

// PriorChange is an entry of the audit log.
type PriorChange struct {
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"`
	Op    string    `json:"op"`
	By    string    `json:"by,omitzero"`
}

// Trend is the direction of a metric over the last 30 days.
type Trend struct {
	Kind        string  `json:"kind"`
	Object      string  `json:"object"`
	Node        string  `json:"node,omitzero"` // of a pool that is not shared
	Metric      string  `json:"metric"`
	Series      string  `json:"series,omitzero"` // labels of a custom metric, e.g. queue=mail
	Direction   string  `json:"direction"`       // rising, falling or none
	Current     float64 `json:"current"`
	SlopePerDay float64 `json:"slope_per_day"`
	Confidence  float64 `json:"confidence"` // 0 to 1
	Days        int     `json:"days"`       // of data
	// When the metric reaches its capacity, at the earliest and at the latest.
	FullInDaysMin *int   `json:"full_in_days_min,omitzero"`
	FullInDaysMax *int   `json:"full_in_days_max,omitzero"`
	Summary       string `json:"summary"` // e.g. full in 12 to 19 days
}

// BaselineRequest creates or changes a baseline. Omitted fields keep their value.
type BaselineRequest struct {
	Detector *string    `json:"detector,omitzero"` // empty: the cluster's default
	Pinned   *bool      `json:"pinned,omitzero"`
	Since    *time.Time `json:"since,omitzero"` // ignore the history before this time
}

// Format shows a value of a metric with the unit that the metric's name ends in.
func Format(metric string, v float64) string {
	metric, _, _ = strings.Cut(metric, ":")
	base, perSecond := strings.CutSuffix(metric, "_per_second")
	unit := ""
	switch {
	case strings.HasSuffix(base, "_percent"):
		unit = "%"
	case strings.HasSuffix(base, "_ms"):
		unit = " ms"
	case strings.HasSuffix(base, "_bytes"):
		for _, unit = range []string{" B", " KiB", " MiB", " GiB", " TiB"} {
			if math.Abs(v) < 1024 || unit == " TiB" {
				break
			}
			v /= 1024
		}
	}
	if perSecond {
		unit += "/s"
	}
	if math.Abs(v) >= 100 {
		return fmt.Sprintf("%.0f%s", v, unit)
	}
	return strconv.FormatFloat(v, 'g', 3, 64) + unit
}
