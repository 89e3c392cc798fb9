package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// RenewACMECertificate starts an order now. The api.CertificateState shows its result.
func (c *Client) RenewACMECertificate(ctx context.Context, name string, options ...Option) (*api.ACMECertificate, error) {
	path := "/v1/acme_certificates/" + url.PathEscape(name) + "/renew"
	return result[api.ACMECertificate](ctx, c, &call{method: http.MethodPost, path: path, query: url.Values{}}, options)
}

// RenewServiceCertificate makes every selected node rotate its certificate now.
func (c *Client) RenewServiceCertificate(ctx context.Context, name string, options ...Option) (*api.ServiceCertificate, error) {
	path := "/v1/service_certificates/" + url.PathEscape(name) + "/renew"
	return result[api.ServiceCertificate](ctx, c, &call{method: http.MethodPost, path: path, query: url.Values{}}, options)
}
