package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

func standbyPath(vm string) string { return "/v1/vms/" + url.PathEscape(vm) + "/standby" }

// Standbys lists the standbys of a tenant's VMs, or with "*" those of all tenants.
func (c *Client) Standbys(ctx context.Context, tenant string) ([]api.StandbyStatus, error) {
	list, err := read[api.StandbyList](ctx, c, "/v1/standbys", tenantQuery(tenant))
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// Standby returns the status of a VM's standby, or api.CodeNotFound if it has none.
func (c *Client) Standby(ctx context.Context, tenant, vm string) (*api.StandbyStatus, error) {
	return read[api.StandbyStatus](ctx, c, standbyPath(vm), tenantQuery(tenant))
}

// SyncStandby starts a task that replicates a VM to its standby.
func (c *Client) SyncStandby(ctx context.Context, tenant, vm string, args api.StandbySyncArgs, o ...Option) (*api.Action, error) {
	return result[api.Action](ctx, c, &call{method: http.MethodPost, path: standbyPath(vm) + "/sync", query: tenantQuery(tenant), in: args}, o)
}

// PromoteStandby starts a task that shuts a VM down and starts it from its standby.
func (c *Client) PromoteStandby(ctx context.Context, tenant, vm string, args api.StandbyPromoteArgs, o ...Option) (*api.Action, error) {
	return result[api.Action](ctx, c, &call{method: http.MethodPost, path: standbyPath(vm) + "/promote",
		query: tenantQuery(tenant), in: args}, o)
}
