package mcpserver

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/series"
)

const stepsMax = 60 // of a range query

type metricsInput struct {
	Query string `json:"query,omitempty" jsonschema:"PromQL expression"`
	Range string `json:"range,omitempty" jsonschema:"period until now, e.g. 30m or 7d, in 60 steps; default: only the current values"`
	Limit int    `json:"limit,omitempty" jsonschema:"number of series; default 20, at most 100"`
}

type metricsResult struct {
	Series   []metricSeries `json:"series"`
	Omitted  int            `json:"omitted_series,omitzero"`
	Warnings []string       `json:"warnings,omitzero"`
}

type metricSeries struct {
	Labels map[string]string `json:"labels"`
	Points [][2]any          `json:"points"` // Unix time and value
}

func (s *server) queryMetrics(ctx context.Context, in metricsInput) (any, error) {
	if in.Query == "" {
		return s.metricNames(ctx)
	}
	found, err := s.evaluate(ctx, in)
	if err != nil {
		return nil, err
	}
	return fitting(min(len(found.Series), pageSize(in.Limit)), func(count int) (any, error) {
		out := metricsResult{Series: []metricSeries{}, Omitted: len(found.Series) - count, Warnings: found.Warnings}
		for _, one := range found.Series[:count] {
			out.Series = append(out.Series, metricSeries{one.Labels, pairs(one.Points)})
		}
		return out, nil
	})
}

func (s *server) metricNames(ctx context.Context) (any, error) {
	names, err := s.Client.MetricNames(ctx)
	if err != nil {
		return nil, err
	}
	return fitting(len(names), func(count int) (any, error) {
		return map[string]any{"metrics": names[:count], "omitted_metrics": len(names) - count}, nil
	})
}

func (s *server) evaluate(ctx context.Context, in metricsInput) (*client.QueryResult, error) {
	if in.Range == "" {
		return s.Client.Query(ctx, in.Query, time.Time{})
	}
	span, err := api.ParseTimeSpan(in.Range)
	if err != nil || span < time.Minute {
		return nil, api.Invalid("range", "invalid value %.64q", in.Range).Allow("at least 1m, e.g. 30m or 7d")
	}
	step := (span / stepsMax).Round(time.Second)
	now := time.Now()
	return s.Client.QueryRange(ctx, in.Query, now.Add(-stepsMax*step), now, step)
}

func pairs(points []series.Point) (out [][2]any) {
	for _, p := range points {
		var value any = p.V
		if math.IsNaN(p.V) || math.IsInf(p.V, 0) { // JSON has no such numbers
			value = strconv.FormatFloat(p.V, 'g', -1, 64)
		}
		out = append(out, [2]any{p.T, value})
	}
	return out
}
