package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// SuspendTenant shuts down the VMs of a tenant, stops its jobs and locks out its users. It does not wait for the guests.
func (c *Client) SuspendTenant(ctx context.Context, name string, args api.SuspendArgs, options ...Option) (t *api.Tenant, err error) {
	_, err = c.Call(ctx, http.MethodPost, "/v1/tenants/"+url.PathEscape(name)+"/suspend", nil, args, &t, options...)
	return t, err
}

// ResumeTenant ends the suspension of a tenant, and starts the VMs that ran before. It does not wait for the guests.
func (c *Client) ResumeTenant(ctx context.Context, name string, options ...Option) (t *api.Tenant, err error) {
	_, err = c.Call(ctx, http.MethodPost, "/v1/tenants/"+url.PathEscape(name)+"/resume", nil, nil, &t, options...)
	return t, err
}

// Export returns the configuration of a tenant as HCL, or with an empty name all that the caller may read.
func (c *Client) Export(ctx context.Context, tenant string) (string, error) {
	var file struct {
		Text string `json:"text"`
	}
	_, err := c.Call(ctx, http.MethodGet, "/v1/export", tenantQuery(tenant), nil, &file)
	return file.Text, err
}
