package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// VulnListOptions narrow a list of scores. Empty fields select everything that the caller may read.
type VulnListOptions struct {
	Tenant, Kind string
	CVE          string // or the ID of an advisory
}

// Vulnerabilities lists the scores of images, VMs and hosts.
func (c *Client) Vulnerabilities(ctx context.Context, o VulnListOptions) (*api.VulnList, error) {
	query := url.Values{}
	for name, value := range map[string]string{"tenant": o.Tenant, "kind": o.Kind, "cve": o.CVE} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return read[api.VulnList](ctx, c, "/v1/vulnerabilities", query)
}

// VulnReport returns the findings of an image, a VM or a node. The tenant of a node is empty.
func (c *Client) VulnReport(ctx context.Context, kind, tenant, name string) (*api.VulnReport, error) {
	return read[api.VulnReport](ctx, c, objectPath("/v1/vulnerabilities/", kind, name), tenantQuery(tenant))
}

// ScanVulnerabilities takes a new inventory, and blocks until its summary is stored. Each request waits for a few seconds.
func (c *Client) ScanVulnerabilities(ctx context.Context, kind, tenant, name string) (*api.VulnReport, error) {
	path := objectPath("/v1/vulnerabilities/", kind, name) + "/scan"
	var request api.VulnScanRequest
	for {
		scan, err := result[api.VulnScan](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: request}, nil)
		if err != nil {
			return nil, err
		}
		if scan.Done {
			return scan.Report, nil
		}
		request.Token = scan.Token
	}
}

// SBOM returns the inventory of an object as a CycloneDX document.
func (c *Client) SBOM(ctx context.Context, kind, tenant, name string) (json.RawMessage, error) {
	document, err := read[json.RawMessage](ctx, c, objectPath("/v1/vulnerabilities/", kind, name)+"/sbom", tenantQuery(tenant))
	if err != nil {
		return nil, err
	}
	return *document, nil
}

// RefreshVulnerabilities waits until the nodes have matched their inventories against the current feed.
func (c *Client) RefreshVulnerabilities(ctx context.Context) (*api.VulnRefresh, error) {
	return postJSON[api.VulnRefresh](ctx, c, "/v1/vulnerabilities/refresh", nil, nil)
}
