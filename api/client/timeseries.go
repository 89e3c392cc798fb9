package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api/series"
)

// QueryResult is the answer to a PromQL query.
type QueryResult struct {
	Series   []series.Series `json:"series"`
	Warnings []string        `json:"warnings,omitzero"` // e.g. that a node did not answer
}

// Query evaluates PromQL at one time; the zero time is now.
func (c *Client) Query(ctx context.Context, expr string, at time.Time) (*QueryResult, error) {
	q := url.Values{"query": {expr}}
	if !at.IsZero() {
		q.Set("time", strconv.FormatInt(at.Unix(), 10))
	}
	return c.promQL(ctx, "query", q)
}

// QueryRange evaluates PromQL at start and at every step up to end.
func (c *Client) QueryRange(ctx context.Context, expr string, start, end time.Time, step time.Duration) (*QueryResult, error) {
	return c.promQL(ctx, "query_range", url.Values{"query": {expr}, "start": {strconv.FormatInt(start.Unix(), 10)},
		"end": {strconv.FormatInt(end.Unix(), 10)}, "step": {fmt.Sprint(step.Seconds())}})
}

// MetricNames lists the metrics that have a series which matches a selector.
func (c *Client) MetricNames(ctx context.Context, selectors ...string) (names []string, err error) {
	_, err = c.prometheus(ctx, "label/__name__/values", url.Values{"match[]": selectors}, &names)
	return names, err
}

func (c *Client) prometheus(ctx context.Context, path string, q url.Values, data any) (warnings []string, err error) {
	out := struct {
		Data     any
		Warnings []string
	}{Data: data}
	_, err = c.do(ctx, &call{method: http.MethodGet, path: "/v1/prometheus/api/v1/" + path, query: q, out: &out, wait: series.QueryTimeout,
		header: http.Header{"Accept": {"application/json, application/problem+json"}}})
	return out.Warnings, err
}

// promPoint is a point in Prometheus's format: [time, "value"].
type promPoint series.Point

// UnmarshalJSON implements json.Unmarshaler.
func (p *promPoint) UnmarshalJSON(raw []byte) (err error) {
	var text string
	if err = json.Unmarshal(raw, &[]any{&p.T, &text}); err == nil {
		p.V, err = strconv.ParseFloat(text, 64)
	}
	return err
}

func (c *Client) promQL(ctx context.Context, path string, q url.Values) (*QueryResult, error) {
	var data struct {
		ResultType string
		Result     json.RawMessage
	}
	warnings, err := c.prometheus(ctx, path, q, &data)
	if err != nil {
		return nil, err
	}
	if data.ResultType == "scalar" {
		data.Result = fmt.Appendf(nil, `[{"metric":{},"value":%s}]`, data.Result)
	}
	var found []struct {
		Metric map[string]string
		Value  *promPoint
		Values []promPoint
	}
	if err := json.Unmarshal(data.Result, &found); err != nil {
		return nil, fmt.Errorf("decode the response of %s: %w", path, err)
	}
	out := &QueryResult{Series: make([]series.Series, len(found)), Warnings: warnings}
	for i, one := range found {
		if one.Value != nil {
			one.Values = append(one.Values, *one.Value)
		}
		out.Series[i].Labels = one.Metric
		for _, p := range one.Values {
			out.Series[i].Points = append(out.Series[i].Points, series.Point(p))
		}
	}
	return out, nil
}

// PushMetrics records custom metrics of a tenant: all samples, or none.
func (c *Client) PushMetrics(ctx context.Context, tenant string, samples ...series.MetricSample) error {
	_, err := c.Call(ctx, http.MethodPost, "/v1/metrics", tenantQuery(tenant), series.MetricPush{Samples: samples}, nil)
	return err
}

// DeleteMetric deletes a custom metric and its history.
func (c *Client) DeleteMetric(ctx context.Context, tenant, name string) error {
	_, err := c.Call(ctx, http.MethodDelete, "/v1/metrics/"+url.PathEscape(name), tenantQuery(tenant), nil, nil)
	return err
}

// MonitoringStats returns the counts and the disk use of monitoring.
func (c *Client) MonitoringStats(ctx context.Context) (*series.MonitoringStats, error) {
	return stats[series.MonitoringStats](ctx, c, "/v1/system/stats", url.Values{})
}

// ExportHistory returns a page of metric history. The cursor of the first page is empty.
func (c *Client) ExportHistory(ctx context.Context, cursor string) (*series.HistoryPage, error) {
	q := url.Values{}
	if cursor != "" {
		q.Set("cursor", cursor)
	}
	return result[series.HistoryPage](ctx, c, &call{method: http.MethodGet, path: "/v1/system/history", query: q,
		wait: series.QueryTimeout}, nil)
}

// ImportHistory merges blocks into the metric history, in as many requests as they need. It is safe to repeat.
func (c *Client) ImportHistory(ctx context.Context, blocks []series.HistoryBlock) (total series.HistoryImport, err error) {
	for len(blocks) > 0 {
		n := 0
		for size := 0; n < min(len(blocks), series.ImportBlocksMax) && size < series.ImportBytesMax/2; n++ {
			raw, _ := json.Marshal(blocks[n]) // texts and bytes always encode
			size += len(raw)
		}
		part, err := result[series.HistoryImport](ctx, c, &call{method: http.MethodPost, path: "/v1/system/history",
			in: series.HistoryPage{Blocks: blocks[:n]}, wait: series.QueryTimeout}, nil)
		if err != nil {
			return total, err
		}
		total.Blocks, total.Skipped, blocks = total.Blocks+part.Blocks, append(total.Skipped, part.Skipped...), blocks[n:]
	}
	return total, nil
}
