package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// CatalogStatus lists the catalogs, including the built-in one.
func (c *Client) CatalogStatus(ctx context.Context) ([]api.CatalogStatus, error) {
	return readArray[api.CatalogStatus](ctx, c, "/v1/catalog-status", nil)
}

// ImportCatalog verifies and stores a signed index.
func (c *Client) ImportCatalog(ctx context.Context, name string, in api.CatalogImport, options ...Option) (*api.CatalogStatus, error) {
	return postJSON[api.CatalogStatus](ctx, c, objectPath("/v1/", "catalogs", name)+"/import", in, options)
}

// UpdateCatalog downloads, verifies and stores the index at the catalog's URL.
func (c *Client) UpdateCatalog(ctx context.Context, name string, options ...Option) (*api.CatalogStatus, error) {
	return postJSON[api.CatalogStatus](ctx, c, objectPath("/v1/", "catalogs", name)+"/update", nil, options)
}

// AppOffers lists the apps in a tenant's catalogs whose name or description has all words of the search.
func (c *Client) AppOffers(ctx context.Context, tenant, search string) ([]api.AppOffer, error) {
	return readArray[api.AppOffer](ctx, c, "/v1/app-offers", queryOf(map[string]string{"tenant": tenant, "search": search}))
}

// AppOffer returns an app with its variables. An empty version means the newest approved one.
func (c *Client) AppOffer(ctx context.Context, tenant, catalog, app, version string) (*api.AppOffer, error) {
	query := queryOf(map[string]string{"tenant": tenant, "version": version})
	return read[api.AppOffer](ctx, c, objectPath("/v1/app-offers/", catalog, app), query)
}

// AppStatuses lists the installations of a tenant. An empty tenant means all that the caller may read.
func (c *Client) AppStatuses(ctx context.Context, tenant string) ([]api.AppStatus, error) {
	return readArray[api.AppStatus](ctx, c, "/v1/app-status", tenantQuery(tenant))
}

// AppStatus returns one installation.
func (c *Client) AppStatus(ctx context.Context, tenant, name string) (*api.AppStatus, error) {
	return read[api.AppStatus](ctx, c, objectPath("/v1/", "apps", name)+"/status", tenantQuery(tenant))
}

// PreviewApp plans a request, and changes nothing.
func (c *Client) PreviewApp(ctx context.Context, tenant, name string, request api.AppRequest) (*api.AppPreview, error) {
	return result[api.AppPreview](ctx, c, appCall(tenant, name, "preview", request), nil)
}

// ImportAppImages starts the downloads of the images that a request needs. PreviewApp reports their progress.
func (c *Client) ImportAppImages(ctx context.Context, tenant, name string, request api.AppRequest) (*api.Applied, error) {
	return result[api.Applied](ctx, c, appCall(tenant, name, "images", request), nil)
}

// ChangeApp installs, upgrades or removes an app, as request.Action says. An upgrade continues while App.Upgrade is set.
func (c *Client) ChangeApp(ctx context.Context, tenant, name string, request api.AppRequest, options ...Option) (*api.Applied, error) {
	return result[api.Applied](ctx, c, appCall(tenant, name, url.PathEscape(request.Action), request), options)
}

func appCall(tenant, name, verb string, request api.AppRequest) *call {
	return &call{method: http.MethodPost, path: objectPath("/v1/", "apps", name) + "/" + verb, query: tenantQuery(tenant), in: request}
}

func readArray[T any](ctx context.Context, c *Client, path string, query url.Values) ([]T, error) {
	items, err := read[[]T](ctx, c, path, query)
	if err != nil {
		return nil, err
	}
	return *items, nil
}

// queryOf omits empty values, which the server refuses.
func queryOf(values map[string]string) url.Values {
	query := url.Values{}
	for name, value := range values {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}
