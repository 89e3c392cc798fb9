package client

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

// UploadCertificate replaces the uploaded certificate of the panel and the API.
func (c *Client) UploadCertificate(ctx context.Context, in api.CertificateUpload, options ...Option) (*api.Certificate, error) {
	return result[api.Certificate](ctx, c, &call{method: http.MethodPut, path: "/v1/cluster/certificate", in: in}, options)
}

// DeleteUploadedCertificate deletes the uploaded certificate and its key.
func (c *Client) DeleteUploadedCertificate(ctx context.Context, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: "/v1/cluster/certificate"}, options...)
	return err
}
