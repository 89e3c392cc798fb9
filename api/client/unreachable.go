package client

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// UnreachableNodes names the unreachable nodes that hold VMs of a tenant, "*" for all. The state of those
// VMs is unknown. Unlike Status, it needs only the permission to list VMs.
func (c *Client) UnreachableNodes(ctx context.Context, tenant string) ([]string, error) {
	out, err := read[struct {
		Nodes []string `json:"nodes"`
	}](ctx, c, "/v1/unreachable-nodes", tenantQuery(tenant))
	if err != nil {
		return nil, err
	}
	return out.Nodes, nil
}

// Quorum explains a loss of quorum as the answering node sees it.
func (c *Client) Quorum(ctx context.Context) (*api.Quorum, error) {
	return read[api.Quorum](ctx, c, "/v1/quorum", nil)
}
