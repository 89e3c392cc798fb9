package client

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

// PlanTogether plans several requests as one change, and changes nothing.
func (c *Client) PlanTogether(ctx context.Context, requests []api.PlanRequest) (*api.Plan, error) {
	return result[api.Plan](ctx, c, &call{method: http.MethodPost, path: "/v1/plan", in: api.PlanRequests{Requests: requests}}, nil)
}
