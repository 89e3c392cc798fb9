package client

import (
	"context"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

func nodeDisksPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/disks" }

// NodeDisks lists the disks of a node with their serial numbers and uses.
func (c *Client) NodeDisks(ctx context.Context, node string) (*api.NodeDisks, error) {
	return read[api.NodeDisks](ctx, c, nodeDisksPath(node), nil)
}

// SetUpPool starts the task that turns blank disks of a node into the storage of a pool.
func (c *Client) SetUpPool(ctx context.Context, node string, setup api.PoolSetup, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", nodeDisksPath(node)+"/setup-pool", setup, options)
}

// WipeDisk starts the task that makes a disk blank. Its data is lost.
func (c *Client) WipeDisk(ctx context.Context, node, serial string, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", nodeDisksPath(node)+"/wipe", api.DiskWipe{Serial: serial}, options)
}
