package client

import (
	"context"
	"io"

	"github.com/debvisor/debvisor/api"
)

// SSHTarget returns where SSH would connect to, or why the caller cannot use it. It does not contact the guest.
func (c *Client) SSHTarget(ctx context.Context, tenant, name string) (*api.SSHTarget, error) {
	return read[api.SSHTarget](ctx, c, vmPath(name, "ssh-target"), tenantQuery(tenant))
}

// SSH connects to the SSH server of a guest through its node. It ends with ctx, or when either side closes it.
func (c *Client) SSH(ctx context.Context, tenant, name string) (io.ReadWriteCloser, error) {
	return c.socket(ctx, vmPath(name, "ssh"), tenantQuery(tenant), "binary")
}
