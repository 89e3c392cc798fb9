package client

import (
	"cmp"
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// OwnedObjects lists the objects that act on others, with their owners and warnings. The tenant "*" and an empty kind stand for all.
func (c *Client) OwnedObjects(ctx context.Context, tenant, kind string) ([]api.OwnedObject, error) {
	query := url.Values{"tenant": {cmp.Or(tenant, api.DefaultTenant)}}
	if kind != "" {
		query.Set("kind", kind)
	}
	items, err := read[[]api.OwnedObject](ctx, c, "/v1/owners", query)
	if err != nil {
		return nil, err
	}
	return *items, nil
}

// TakeOver makes the caller the owner of an object.
func (c *Client) TakeOver(ctx context.Context, kind, tenant, name string, options ...Option) (*api.Applied, error) {
	path := objectPath("/v1/owners/", kind, name)
	return result[api.Applied](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant)}, options)
}
