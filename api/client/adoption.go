package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// AdoptDisks gives a VM the disks that it had before the cluster was restored. vm is its name or ID.
func (c *Client) AdoptDisks(ctx context.Context, tenant, vm string, args api.AdoptDisksArgs, o ...Option) (*api.Applied, error) {
	path := "/v1/vms/" + url.PathEscape(vm) + "/adopt-disks"
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: args}, o)
}

// AdoptVolume adds an unknown volume to the cluster. The tenant counts only if the volume's own is unknown or does not exist.
func (c *Client) AdoptVolume(ctx context.Context, tenant, id string, args api.UnknownVolumeArgs, o ...Option) (*api.Applied, error) {
	path := "/v1/unknown-volumes/" + url.PathEscape(id) + "/adopt"
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: args}, o)
}

// DiscardVolume moves an unknown volume to the trash, or deletes it if it is an older copy of a known volume.
func (c *Client) DiscardVolume(ctx context.Context, tenant, id string, args api.UnknownVolumeArgs, o ...Option) (*api.Applied, error) {
	path := "/v1/unknown-volumes/" + url.PathEscape(id) + "/discard"
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: args}, o)
}

// ConfirmRestore lets the VMs of a restored cluster start, although former hosts or their records are missing.
func (c *Client) ConfirmRestore(ctx context.Context, o ...Option) (*api.Applied, error) {
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: "/v1/cluster/confirm-restore"}, o)
}
