package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// MoveVolume asks for the move of a volume to another pool, by the task in the
// answer.
func (c *Client) MoveVolume(ctx context.Context, tenant, name, pool string, options ...Option) (*api.Task, error) {
	return c.MoveVolumeDeleting(ctx, tenant, name, pool, nil, options...)
}

// MoveVolumeDeleting is MoveVolume that first deletes those of the snapshots (VM.NAME) that block the move.
func (c *Client) MoveVolumeDeleting(ctx context.Context, tenant, name, pool string, snapshots []string,
	options ...Option) (*api.Task, error) {
	body := map[string]any{"pool": pool}
	if len(snapshots) > 0 {
		body["delete_snapshots"] = snapshots
	}
	return result[api.Task](ctx, c, &call{method: http.MethodPost, path: "/v1/volumes/" + url.PathEscape(name) + "/move",
		query: tenantQuery(tenant), in: body}, options)
}
