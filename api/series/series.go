// Package series holds the types of metric history: query results, anomalies and trends. Nothing here is replicated state.
package series

import (
	"context"
	"time"
)

// Point is one value.
type Point struct {
	T int64   `json:"t"` // Unix seconds
	V float64 `json:"v"`
}

// Series is the values of one set of labels, oldest first. The label __name__ is the metric, unless the query removed it.
type Series struct {
	Labels map[string]string `json:"labels"`
	Points []Point           `json:"points"`
}

// Result is the answer to a query.
type Result struct {
	Series  []Series `json:"series"`
	Missing []string `json:"missing,omitzero"` // nodes that did not answer; their data may be absent
}

// Visible says whether the caller may see a series. Nil allows all.
type Visible func(labels map[string]string) bool

// Querier evaluates PromQL over the history of the whole cluster.
type Querier interface {
	// Query returns one point for each series. A scalar is a series without labels.
	Query(ctx context.Context, visible Visible, expr string, at time.Time) (Result, error)
	// QueryRange returns a point at start and at every step up to end, except where there is no data.
	QueryRange(ctx context.Context, visible Visible, expr string, start, end time.Time, step time.Duration) (Result, error)
}
