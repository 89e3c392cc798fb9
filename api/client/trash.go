package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// Purging makes the deletion of a VM or volume bypass the trash.
func Purging() Option { return func(c *call) { c.query.Set("purge", "true") } }

// RestoreTrash restores an item of the trash.
func (c *Client) RestoreTrash(ctx context.Context, tenant, item string, args api.RestoreArgs, options ...Option) (*api.Applied, error) {
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: "/v1/trash/" + url.PathEscape(item) + "/restore",
		query: tenantQuery(tenant), in: args}, options)
}

// PurgeTrash deletes an item of the trash permanently.
func (c *Client) PurgeTrash(ctx context.Context, tenant, item string, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: "/v1/trash/" + url.PathEscape(item), query: tenantQuery(tenant)}, options...)
	return err
}

// RenameVM renames a VM or its disks, and returns the VM.
func (c *Client) RenameVM(ctx context.Context, tenant, name string, args api.RenameArgs, options ...Option) (*api.VM, error) {
	return result[api.VM](ctx, c, &call{method: http.MethodPost, path: "/v1/vms/" + url.PathEscape(name) + "/rename",
		query: tenantQuery(tenant), in: args}, options)
}

// RebuildVM replaces the boot disk of a VM with one from an image, and returns the VM. The former disk goes to the trash.
func (c *Client) RebuildVM(ctx context.Context, tenant, name string, args api.RebuildArgs, options ...Option) (*api.VM, error) {
	return postIn[api.VM](ctx, c, tenant, "/v1/vms/"+url.PathEscape(name)+"/rebuild", args, options)
}

// CloneVM creates a copy of a VM with an identity of its own, and returns it. Its disks are copied afterwards.
func (c *Client) CloneVM(ctx context.Context, tenant, source string, args api.CloneArgs, options ...Option) (*api.VM, error) {
	return result[api.VM](ctx, c, &call{method: http.MethodPost, path: "/v1/vms/" + url.PathEscape(source) + "/clone",
		query: tenantQuery(tenant), in: args}, options)
}
