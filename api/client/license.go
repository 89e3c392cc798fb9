package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api/cost"
)

// Licensing returns the state of the licenses that apply to a tenant; "*": of all licenses.
func (c *Client) Licensing(ctx context.Context, tenant string) (*cost.Licensing, error) {
	return read[cost.Licensing](ctx, c, "/v1/licensing", tenantQuery(tenant))
}

// RevokeLicense makes the license with this ID permanently unusable in the cluster.
func (c *Client) RevokeLicense(ctx context.Context, id string, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodPost, path: "/v1/licensing/revoke", in: cost.LicenseRevocation{ID: id}}, options...)
	return err
}

// SoftwareReport returns the use of software licenses in a month such as 2027-01; empty: the current one.
func (c *Client) SoftwareReport(ctx context.Context, month string) (*cost.SoftwareReport, error) {
	query := url.Values{}
	if month != "" {
		query.Set("month", month)
	}
	return read[cost.SoftwareReport](ctx, c, "/v1/licensing/software", query)
}
