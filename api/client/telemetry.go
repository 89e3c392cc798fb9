package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api/telemetry"
)

// TraceFilter selects traces. The zero value selects the newest 50.
type TraceFilter struct {
	Kept        string // error, slow or sampled
	MinDuration time.Duration
	Limit       int
}

// Traces lists the kept traces of all nodes, newest first.
func (c *Client) Traces(ctx context.Context, f TraceFilter) (*telemetry.TraceList, error) {
	query := url.Values{"min_duration": {f.MinDuration.String()}}
	if f.Kept != "" {
		query.Set("kept", f.Kept)
	}
	if f.Limit != 0 {
		query.Set("limit", strconv.Itoa(f.Limit))
	}
	return read[telemetry.TraceList](ctx, c, "/v1/traces", query)
}

// Trace collects the spans of a kept or recent trace from all nodes.
func (c *Client) Trace(ctx context.Context, id string) (*telemetry.Trace, error) {
	return read[telemetry.Trace](ctx, c, "/v1/traces/"+url.PathEscape(id), nil)
}

// Integrations reports the health of outside systems.
func (c *Client) Integrations(ctx context.Context) (*telemetry.IntegrationList, error) {
	return read[telemetry.IntegrationList](ctx, c, "/v1/integrations", nil)
}

// LogLevels returns the log level of each component of a node.
func (c *Client) LogLevels(ctx context.Context, node string) (*telemetry.LogLevels, error) {
	return read[telemetry.LogLevels](ctx, c, "/v1/nodes/"+url.PathEscape(node)+"/log-levels", nil)
}

// SetLogLevel changes a log level of a running node, and returns all its levels.
func (c *Client) SetLogLevel(ctx context.Context, node string, args telemetry.LogLevelArgs) (*telemetry.LogLevels, error) {
	path := "/v1/nodes/" + url.PathEscape(node) + "/log-levels"
	return result[telemetry.LogLevels](ctx, c, &call{method: http.MethodPost, path: path, in: args}, nil)
}

// Pprof records a runtime profile of a node's agent. Only a CPU profile takes a duration; 0 selects the default.
func (c *Client) Pprof(ctx context.Context, node, profileType string, duration time.Duration) (*telemetry.Pprof, error) {
	query := url.Values{"type": {profileType}}
	if duration != 0 {
		query.Set("duration", duration.String())
	}
	path := "/v1/nodes/" + url.PathEscape(node) + "/pprof"
	wait := max(duration, telemetry.PprofDurationDefault) + telemetry.PprofWait
	return result[telemetry.Pprof](ctx, c, &call{method: http.MethodGet, path: path, query: query, wait: wait, round: true}, nil)
}

// MetricsText returns the metrics of the connected node in the text format of Prometheus.
func (c *Client) MetricsText(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	var text []byte
	err := c.stream(ctx, &call{method: http.MethodGet, path: "/metrics"}, func(resp *http.Response) (err error) {
		text, err = io.ReadAll(http.MaxBytesReader(nil, resp.Body, AnswerBytesMax))
		return err
	})
	return text, err
}
