package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/debvisor/debvisor/api"
)

func (c *Client) changeRollout(ctx context.Context, name, verb string, in any, options []Option) (*api.HostRollout, error) {
	path := "/v1/host_configs/" + url.PathEscape(name) + "/" + verb
	return result[api.HostRollout](ctx, c, &call{method: http.MethodPost, path: path, query: url.Values{}, in: in}, options)
}

// PromoteHostConfig resumes a paused rollout, or rolls out the latest version again with the current secrets.
func (c *Client) PromoteHostConfig(ctx context.Context, name string, options ...Option) (*api.HostRollout, error) {
	return c.changeRollout(ctx, name, "promote", nil, options)
}

// PauseHostConfig keeps further batches from starting.
func (c *Client) PauseHostConfig(ctx context.Context, name string, options ...Option) (*api.HostRollout, error) {
	return c.changeRollout(ctx, name, "pause", nil, options)
}

// RollBackHostConfig returns to a version; if to is 0, to the one before the current or last rollout.
func (c *Client) RollBackHostConfig(ctx context.Context, name string, to uint64, options ...Option) (*api.HostRollout, error) {
	return c.changeRollout(ctx, name, "rollback", api.HostRollbackArgs{To: to}, options)
}

// ScanHostConfig asks the nodes to check for drift. A node has answered when its api.HostState has the rollout's Scan.
func (c *Client) ScanHostConfig(ctx context.Context, name string, options ...Option) (*api.HostRollout, error) {
	return c.changeRollout(ctx, name, "scan", nil, options)
}

// DiffHostConfig compares two versions. If to is 0 it is the latest; if from is 0 it is the one before to.
func (c *Client) DiffHostConfig(ctx context.Context, name string, from, to uint64) (*api.HostDiff, error) {
	query := url.Values{"from": {strconv.FormatUint(from, 10)}, "to": {strconv.FormatUint(to, 10)}}
	return read[api.HostDiff](ctx, c, "/v1/host_configs/"+url.PathEscape(name)+"/diff", query)
}
