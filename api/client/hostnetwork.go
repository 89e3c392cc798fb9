package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

func hostNetworkPath(node, verb string) string {
	return "/v1/host_networks/" + url.PathEscape(node) + "/" + verb
}

// HostNetworkStatus reads the current interfaces of a node.
func (c *Client) HostNetworkStatus(ctx context.Context, node string) (*api.HostNetworkStatus, error) {
	return read[api.HostNetworkStatus](ctx, c, hostNetworkPath(node, "status"), url.Values{})
}

// RetryHostNetwork applies a node's network configuration again, with the current secrets.
func (c *Client) RetryHostNetwork(ctx context.Context, node string, options ...Option) (*api.HostNetwork, error) {
	return result[api.HostNetwork](ctx, c, &call{method: http.MethodPost, path: hostNetworkPath(node, "retry"), query: url.Values{}}, options)
}

// ConfirmHostNetwork keeps a change that waits for confirmation.
func (c *Client) ConfirmHostNetwork(ctx context.Context, node string, options ...Option) (*api.HostNetwork, error) {
	return result[api.HostNetwork](ctx, c,
		&call{method: http.MethodPost, path: hostNetworkPath(node, "confirm"), query: url.Values{}}, options)
}
