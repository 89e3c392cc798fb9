package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

func dnsZonePath(name, verb string) string {
	return "/v1/dns_zones/" + url.PathEscape(name) + "/" + verb
}

// DNSContent returns the stored and generated records of a zone.
func (c *Client) DNSContent(ctx context.Context, tenant, zone string) (*api.DNSContent, error) {
	return read[api.DNSContent](ctx, c, dnsZonePath(zone, "records"), tenantQuery(tenant))
}

// DNSSECStatus returns the signing keys of a zone, and the next step.
func (c *Client) DNSSECStatus(ctx context.Context, tenant, zone string) (*api.DNSSECStatus, error) {
	return read[api.DNSSECStatus](ctx, c, dnsZonePath(zone, "dnssec"), tenantQuery(tenant))
}

// RotateDNSKey starts a key rotation. The leader adds the new key shortly afterwards.
func (c *Client) RotateDNSKey(ctx context.Context, tenant, zone string, options ...Option) (*api.Applied, error) {
	request := &call{method: http.MethodPost, path: dnsZonePath(zone, "rotate-key"), query: tenantQuery(tenant)}
	return result[api.Applied](ctx, c, request, options)
}

// ConfirmDS reports that the parent zone has the new DS record, or none.
func (c *Client) ConfirmDS(ctx context.Context, tenant, zone string, in api.DSConfirmation, options ...Option) (*api.Applied, error) {
	request := &call{method: http.MethodPost, path: dnsZonePath(zone, "confirm-ds"), query: tenantQuery(tenant), in: in}
	return result[api.Applied](ctx, c, request, options)
}

// DNSStatus compares the serials of all nodes and secondaries. The tenant "*" and an empty zone stand for all.
func (c *Client) DNSStatus(ctx context.Context, tenant, zone string) (*api.DNSStatus, error) {
	query := url.Values{}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	if zone != "" {
		query.Set("zone", zone)
	}
	return read[api.DNSStatus](ctx, c, "/v1/dns/status", query)
}
