package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/peering"
)

func regionPath(name string) string { return "/v1/regions/" + url.PathEscape(name) }

// InviteRegion creates a one-time token with which another cluster becomes a peer.
func (c *Client) InviteRegion(ctx context.Context, g peering.Grant, options ...Option) (*peering.Invitation, error) {
	return result[peering.Invitation](ctx, c, &call{method: http.MethodPost, path: "/v1/region-invitations", in: g}, options)
}

// AddRegion uses another cluster's token.
func (c *Client) AddRegion(ctx context.Context, p peering.Pairing, options ...Option) (*peering.Paired, error) {
	return result[peering.Paired](ctx, c, &call{method: http.MethodPost, path: "/v1/regions", in: p, wait: onceWait}, options)
}

// UpdateRegion replaces the settings of a region, at the revision in its Modified.
func (c *Client) UpdateRegion(ctx context.Context, r *api.Region, options ...Option) (*api.Region, error) {
	return result[api.Region](ctx, c, &call{method: http.MethodPut, path: regionPath(r.Name), in: r}, options)
}

// RemoveRegion ends the trust in a peer.
func (c *Client) RemoveRegion(ctx context.Context, name string, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: regionPath(name)}, options...)
	return err
}

// RegionHealth probes a region.
func (c *Client) RegionHealth(ctx context.Context, name string) (*peering.RegionHealth, error) {
	return read[peering.RegionHealth](ctx, c, regionPath(name)+"/health", nil)
}

// RegionStats returns the capacity and the load of a region.
func (c *Client) RegionStats(ctx context.Context, name string) (*peering.RegionStats, error) {
	return read[peering.RegionStats](ctx, c, regionPath(name)+"/stats", nil)
}

// RegionNames lists the regions that InRegion can name.
func (c *Client) RegionNames(ctx context.Context) (*peering.RegionNames, error) {
	return read[peering.RegionNames](ctx, c, "/v1/region-names", nil)
}
