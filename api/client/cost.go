package client

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
)

func costQuery(q cost.Query) url.Values {
	values := url.Values{"tenant": {cmp.Or(q.Tenant, "*")}}
	for name, value := range map[string]string{"month": q.Month, "by": q.By} {
		if value != "" {
			values.Set(name, value)
		}
	}
	return values
}

// CostReport returns a month's cost and energy.
func (c *Client) CostReport(ctx context.Context, q cost.Query) (*cost.Report, error) {
	return read[cost.Report](ctx, c, "/v1/cost/report", costQuery(q))
}

// CostAnalysis returns a month's forecast, changes and waste. An empty tenant means all, and an empty month the current one.
func (c *Client) CostAnalysis(ctx context.Context, tenant, month string) (*cost.Analysis, error) {
	return read[cost.Analysis](ctx, c, "/v1/cost/analysis", costQuery(cost.Query{Tenant: tenant, Month: month}))
}

// Pricing lists today's prices of a tenant and those below it. An empty tenant means all.
func (c *Client) Pricing(ctx context.Context, tenant string) (out []cost.Pricing, err error) {
	_, err = c.do(ctx, &call{method: http.MethodGet, path: "/v1/cost/pricing", query: costQuery(cost.Query{Tenant: tenant}), out: &out})
	return out, err
}

// BudgetStatus lists the budgets of a tenant and those below it. An empty tenant means all.
func (c *Client) BudgetStatus(ctx context.Context, tenant string) (out []cost.BudgetStatus, err error) {
	_, err = c.do(ctx, &call{method: http.MethodGet, path: "/v1/cost/budgets", query: costQuery(cost.Query{Tenant: tenant}), out: &out})
	return out, err
}

// ExportCosts writes a month to w as CSV in FOCUS 1.2. After an error, w has incomplete data.
func (c *Client) ExportCosts(ctx context.Context, tenant, month string, w io.Writer) error {
	export := &call{method: http.MethodGet, path: "/v1/cost/export", query: costQuery(cost.Query{Tenant: tenant, Month: month})}
	return c.stream(ctx, export, func(resp *http.Response) error {
		_, err := io.Copy(w, resp.Body)
		if err == nil && resp.Trailer.Get("X-Debvisor-Complete") != "true" {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return api.Errorf(api.CodeUnavailable, "the export was interrupted: %v", err).Do("try again")
		}
		return nil
	})
}
