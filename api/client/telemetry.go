package client

import (
	"context"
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
