package client

import (
	"context"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// CheckNetwork probes the paths of a network between all nodes. A broken path is part of the result, not an error.
func (c *Client) CheckNetwork(ctx context.Context, tenant, name string) (*api.NetworkCheck, error) {
	query := url.Values{}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	return read[api.NetworkCheck](ctx, c, "/v1/networks/"+url.PathEscape(name)+"/check", query)
}
