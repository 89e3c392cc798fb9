package client

import (
	"context"
	"net/http"
	"time"
)

// plansOn reports whether a call should keep waiting for a node that has not answered yet. In a large cluster a plan takes
// seconds, and another node would need as long. A busy node is often not ready, and one without a leader refuses the plan itself.
func (c *Client) plansOn(ctx context.Context, address string, slow *call) bool {
	if slow.plan == nil || !slow.reached.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	resp, err := c.open(ctx, address, &call{method: http.MethodGet, path: "/health/live"}, nil)
	if err != nil {
		return false
	}
	drain(resp.Body)
	return true
}
