package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// EvaluateFlag evaluates a feature flag on the answering node's replica.
func (c *Client) EvaluateFlag(ctx context.Context, tenant, name string, of api.FlagContext) (*api.FlagResult, error) {
	return result[api.FlagResult](ctx, c, flagEvaluation("/"+url.PathEscape(name), tenant, of), nil)
}

// EvaluateFlags evaluates all flags of a tenant that the caller may read.
func (c *Client) EvaluateFlags(ctx context.Context, tenant string, of api.FlagContext) (*api.FlagResults, error) {
	return result[api.FlagResults](ctx, c, flagEvaluation("", tenant, of), nil)
}

func flagEvaluation(suffix, tenant string, of api.FlagContext) *call {
	return &call{method: http.MethodPost, path: "/ofrep/v1/evaluate/flags" + suffix, query: tenantQuery(tenant),
		header: http.Header{"Accept": {"application/json, application/problem+json"}}, in: api.FlagRequest{Context: of}}
}
