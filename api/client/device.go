package client

import (
	"context"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// ScanDevices starts a task that refreshes the device inventory of a node.
func (c *Client) ScanDevices(ctx context.Context, node string, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", "/v1/nodes/"+url.PathEscape(node)+"/scan-devices", nil, options)
}
