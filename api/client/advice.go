package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/api/series"
)

// Findings lists recommended changes in a tenant and those below it. An empty tenant selects all that the caller may see.
func (c *Client) Findings(ctx context.Context, tenant string) (out []cost.Finding, err error) {
	_, err = c.do(ctx, &call{method: http.MethodGet, path: "/v1/cost/findings", query: tenantQuery(tenant), out: &out,
		wait: series.QueryTimeout})
	return out, err
}

// NodePower lists the current power and temperature of the nodes.
func (c *Client) NodePower(ctx context.Context) ([]cost.NodePower, error) {
	out, err := stats[[]cost.NodePower](ctx, c, "/v1/cost/power", url.Values{})
	return *out, err
}
