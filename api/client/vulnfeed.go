package client

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// VulnFeed returns the status of the vulnerability feed.
func (c *Client) VulnFeed(ctx context.Context) (*api.VulnFeedStatus, error) {
	return read[api.VulnFeedStatus](ctx, c, "/v1/vuln-feed", nil)
}

// UpdateVulnFeed starts a download of the feeds.
func (c *Client) UpdateVulnFeed(ctx context.Context, request api.VulnFeedUpdate, options ...Option) (*api.Task, error) {
	return postJSON[api.Task](ctx, c, "/v1/vuln-feed/update", request, options)
}

// ImportVulnFeed makes an uploaded compact file the feed.
func (c *Client) ImportVulnFeed(ctx context.Context, request api.VulnFeedImport, options ...Option) (*api.VulnFeedStatus, error) {
	return postJSON[api.VulnFeedStatus](ctx, c, "/v1/vuln-feed/import", request, options)
}
