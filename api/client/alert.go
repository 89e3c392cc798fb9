package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
)

// Alerting returns the firing alerts, all rules, failing receivers, and who is on call at a time; zero: now.
func (c *Client) Alerting(ctx context.Context, at time.Time) (*series.Alerting, error) {
	query := url.Values{}
	if !at.IsZero() {
		query.Set("time", at.Format(time.RFC3339))
	}
	return read[series.Alerting](ctx, c, "/v1/alerting", query)
}

// AckAlert acknowledges an alert.
func (c *Client) AckAlert(ctx context.Context, name, comment string, options ...Option) (*api.Alert, error) {
	return result[api.Alert](ctx, c, postTo("alerts", name, "ack", api.AlertComment{Comment: comment}), options)
}

// ResolveAlert resolves an alert. It fires again if its condition holds.
func (c *Client) ResolveAlert(ctx context.Context, name, comment string, options ...Option) (*api.Alert, error) {
	return result[api.Alert](ctx, c, postTo("alerts", name, "resolve", api.AlertComment{Comment: comment}), options)
}

// TestReceiver starts a task that sends a test message.
func (c *Client) TestReceiver(ctx context.Context, name string, options ...Option) (*api.Action, error) {
	return result[api.Action](ctx, c, postTo("receivers", name, "test", nil), options)
}

// LearnBaseline learns a baseline from the history now. name is as api.BaselineName gives it.
func (c *Client) LearnBaseline(ctx context.Context, name string, in series.BaselineRequest, options ...Option) (*api.Baseline, error) {
	return result[api.Baseline](ctx, c, postTo("baselines", name, "learn", in), options)
}

// DeleteBaseline deletes a baseline and its settings.
func (c *Client) DeleteBaseline(ctx context.Context, name string, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: "/v1/baselines/" + url.PathEscape(name)}, options...)
	return err
}

func postTo(plural, name, verb string, body any) *call {
	return &call{method: http.MethodPost, path: "/v1/" + plural + "/" + url.PathEscape(name) + "/" + verb, in: body}
}

// ObjectMetrics returns the history and the anomalies of a VM, node, pool or custom metric over the last span.
func (c *Client) ObjectMetrics(ctx context.Context, kind, key string, span time.Duration) (*series.ObjectHistory, error) {
	k, _ := api.LookupKind(kind)
	tenant, name := api.SplitKey(key)
	query := url.Values{"range": {api.TimeSpan(span)}}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	if kind == api.BaselineKindMetric {
		return read[series.ObjectHistory](ctx, c, "/v1/metrics/"+url.PathEscape(name)+"/history", query)
	}
	return read[series.ObjectHistory](ctx, c, "/v1/"+k.Plural+"/"+url.PathEscape(name)+"/metrics", query)
}

// Trends lists the trends of one object, given as KIND/KEY; empty: those of CPU, memory and space of all objects.
func (c *Client) Trends(ctx context.Context, object string) ([]series.Trend, error) {
	query := url.Values{}
	if object != "" {
		query.Set("object", object)
	}
	trends, err := read[[]series.Trend](ctx, c, "/v1/trends", query)
	if err != nil {
		return nil, err
	}
	return *trends, nil
}
