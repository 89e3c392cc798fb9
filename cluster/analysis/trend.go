package analysis

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/plugins/anomaly"
)

const trendWindow = 30 * day

// fitted is the trend of one series.
type fitted struct {
	series.Trend
	labels map[string]string
	days   float64 // until it is full, at the most likely slope; infinite: never
}

// Trends fits a trend to each series of a metric that has the labels.
func (a Analyzer) Trends(ctx context.Context, metric string, labels map[string]string) (out []series.Trend, err error) {
	all, err := a.fit(ctx, metric, labels)
	for _, f := range all {
		out = append(out, f.Trend)
	}
	return out, err
}

func (a Analyzer) fit(ctx context.Context, metric string, labels map[string]string) (out []fitted, err error) {
	end, capacities := a.Now.Truncate(time.Hour), map[string]float64{}
	past, err := a.Metrics.QueryRange(ctx, a.Visible, selector(metric, labels), end.Add(-trendWindow), end, time.Hour)
	if limit := api.CapacityMetric(metric); limit != "" && err == nil && len(past.Series) > 0 {
		var now series.Result
		now, err = a.Metrics.Query(ctx, a.Visible, selector(limit, labels), a.Now)
		for _, s := range now.Series {
			capacities[Subject(s.Labels)] = s.Points[0].V
		}
	}
	if err != nil {
		return nil, err
	}
	for _, s := range past.Series {
		t := anomaly.FitTrend(s.Points)
		f := fitted{labels: s.Labels, days: math.Inf(1), Trend: series.Trend{Metric: metric, Direction: t.Direction, Current: t.Current,
			SlopePerDay: t.SlopePerDay, Confidence: t.Confidence, Days: t.Days, Summary: "no trend"}}
		if f.Kind, f.Object = ObjectOf(s.Labels); f.Kind == api.KindPool {
			f.Node = s.Labels["node"]
		}
		if t.Direction != anomaly.NoTrend {
			f.Summary = fmt.Sprintf("%s by %s a day", t.Direction, series.Format(metric, math.Abs(t.SlopePerDay)))
		}
		capacity := capacities[Subject(s.Labels)]
		if soonest, latest, ok := t.FullIn(capacity); ok && capacity > 0 && soonest < api.FullWithinMax {
			f.FullInDaysMin, f.FullInDaysMax = new(int(soonest/day)), new(int(latest/day)+1)
			f.Summary, f.days = fmt.Sprintf("full in %d to %d days", *f.FullInDaysMin, *f.FullInDaysMax), (capacity-t.Current)/t.SlopePerDay
		} else if capacity == 0 && api.CapacityMetric(metric) != "" {
			f.days = math.NaN() // unknown
		}
		out = append(out, f)
	}
	return out, nil
}
