package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// ShutdownStatus returns the progress of a cluster shutdown.
func (c *Client) ShutdownStatus(ctx context.Context) (*api.ShutdownStatus, error) {
	return read[api.ShutdownStatus](ctx, c, "/v1/cluster/shutdown", nil)
}

// ShutDownCluster begins to shut down all guests, and then the hosts.
func (c *Client) ShutDownCluster(ctx context.Context, args api.ClusterShutdownArgs, options ...Option) (*api.ShutdownStatus, error) {
	return postJSON[api.ShutdownStatus](ctx, c, "/v1/cluster/shutdown", args, options)
}

// ResumeCluster ends a cluster shutdown. Without one it changes nothing.
func (c *Client) ResumeCluster(ctx context.Context, options ...Option) (*api.ShutdownStatus, error) {
	return result[api.ShutdownStatus](ctx, c, &call{method: http.MethodPost, path: "/v1/cluster/resume", query: url.Values{}}, options)
}

// TestFence starts a task that lets the watchdog of a node reset it.
func (c *Client) TestFence(ctx context.Context, node string, options ...Option) (*api.Action, error) {
	path := "/v1/nodes/" + url.PathEscape(node) + "/fence-test"
	return result[api.Action](ctx, c, &call{method: http.MethodPost, path: path, query: url.Values{}}, options)
}
