package client

import "context"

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
