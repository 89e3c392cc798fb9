package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// VMCopies lists every copy of a VM's data.
func (c *Client) VMCopies(ctx context.Context, tenant, vm string) (*api.DataCopies, error) {
	return read[api.DataCopies](ctx, c, "/v1/vms/"+url.PathEscape(vm)+"/copies", tenantQuery(tenant))
}

// UnownedData lists the data that belongs to no VM, in a tenant or with "*" in all tenants.
func (c *Client) UnownedData(ctx context.Context, tenant string) (*api.DataCopies, error) {
	return read[api.DataCopies](ctx, c, "/v1/unowned_data", tenantQuery(tenant))
}

// LostVMs lists the VMs that need a recovery, in a tenant or with "*" in all tenants.
func (c *Client) LostVMs(ctx context.Context, tenant string) (*api.LostVMs, error) {
	return read[api.LostVMs](ctx, c, "/v1/lost_vms", tenantQuery(tenant))
}

// RecoverVM replaces the lost disks of a VM with their newest usable copies. If a user has to choose a copy, it returns
// api.CodeConflict for the field "from", with one detail for each choice.
func (c *Client) RecoverVM(ctx context.Context, tenant, vm string, args api.RecoverVMArgs, o ...Option) (*api.RecoveredVM, error) {
	path := "/v1/vms/" + url.PathEscape(vm) + "/recover"
	return result[api.RecoveredVM](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: args}, o)
}
