package cost

import (
	"cmp"
	"io"
	"maps"
	"math/big"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/cost/billing"
)

type costInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"this tenant and those below it, or * for all; default: default"`
}

type costMonthInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"this tenant and those below it, or * for all; default: default"`
	Month  string `query:"month" maxLength:"20" doc:"e.g. 2027-01; default: the current month in UTC"`
}

type costReportInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"this tenant and those below it, or * for all; default: default"`
	Month  string `query:"month" maxLength:"20" doc:"e.g. 2027-01; default: the current month in UTC"`
	By     string `query:"by" maxLength:"80" doc:"tenant (default), vm, node, month or label:KEY"`
}

// costRoutes let those see a tenant's costs who may list its budgets.
func costRoutes() []service.Route {
	get := func(path string, answer any, summary string) service.Route {
		return service.Route{Method: http.MethodGet, Path: "/v1/cost/" + path, Answer: answer, Summary: summary,
			Right: service.InTenant(authz.List, api.KindBudget)}
	}
	export := get("export", nil, "Export a month's costs as CSV in FOCUS 1.2")
	export.Audited = true
	export.Limit = service.LimitStreams
	export.Media = "text/csv"
	export.Description = service.DownloadDescription
	return []service.Route{
		service.Handle(get("report", cost.Report{}, "Show a month's cost and energy"), costReport),
		service.Handle(get("analysis", cost.Analysis{}, "Show a month's forecast, changes and waste"), costAnalysis),
		service.Handle(export, costExport),
		service.Handle(get("pricing", []cost.Pricing{}, "List today's prices of tenants"), costPricing),
		service.Handle(get("budgets", []cost.BudgetStatus{}, "List budgets with their cost and forecast"), costBudgets),
	}
}

// costTenants returns the state, and which tenants the request includes. A deleted tenant can still be named.
func costTenants(r service.Request) (*fsm.View, func(tenant string) bool, error) {
	view, err := r.Read()
	if err != nil {
		return nil, nil, err
	}
	below, known := fsm.Subtree(view, r.Tenant()), map[string]bool{}
	return view, func(tenant string) bool {
		if _, ok := known[tenant]; !ok {
			known[tenant] = (r.Tenant() == service.AllTenants || slices.Contains(below, tenant)) && Visible(r, tenant)
		}
		return known[tenant]
	}, nil
}

// costMonth opens a month with what the caller may see of it.
func costMonth(r service.Request, name string) (*billing.Month, billing.Visible, error) {
	view, _, err := costTenants(r)
	if err != nil {
		return nil, nil, err
	}
	m, err := billing.Open(view, name, r.Now())
	if err == nil && !m.Known() {
		err = api.Errorf(api.CodeNotFound, "%s is before metering started, or older than keep_months", m.Name).At("month")
	}
	former, known := Visible(r, ""), map[[2]string][2]bool{}
	return m, func(kind string, f *api.Footprint) bool {
		may, ok := known[[2]string{kind, f.Tenant}] // the tenant's costs, and all its objects of the kind
		if !ok {
			may = [2]bool{Visible(r, f.Tenant), kind == api.KindTenant || r.SeesAll(kind, f.Tenant)}
			known[[2]string{kind, f.Tenant}] = may
		}
		asked := r.Tenant() == service.AllTenants || billing.ChargedTo(view, f, r.Tenant())
		if !asked || !may[0] || !former && !billing.OfLiveTenant(view, f) {
			return false
		} else if may[1] {
			return true
		}
		return r.May(authz.Read, kind, f.Tenant, f.Name)
	}, err
}

func seesNodeCosts(r service.Request) bool {
	return r.Tenant() == service.AllTenants && r.May(authz.List, api.KindNodeCost, "", "")
}

func costReport(r service.Request, in *costReportInput) error {
	m, visible, err := costMonth(r, in.Month)
	if err != nil {
		return err
	}
	report, err := m.Report(in.By, visible, seesNodeCosts(r))
	if err != nil {
		return err
	}
	if len(report.Lines) == 0 && r.Tenant() != service.AllTenants && fsm.Tenants.Get(r.State().Read(), r.Tenant()) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, r.Tenant())
	}
	return r.Answer(report)
}

func costAnalysis(r service.Request, in *costMonthInput) error {
	m, visible, err := costMonth(r, in.Month)
	if err != nil {
		return err
	}
	analysis, err := m.Analyze(visible, seesNodeCosts(r))
	if err == nil && m.Through.Before(m.End) {
		analysis.Waste, err = waste(r)
	}
	if err != nil {
		return err
	}
	return r.Answer(analysis)
}

// waste adds up the findings that save money.
func waste(r service.Request) (out []cost.Waste, err error) {
	view, includes, err := costTenants(r)
	if err != nil {
		return nil, err
	}
	found, err := findings(r, view, includes)
	sums, counts := map[string]*big.Rat{}, map[string]int{}
	for _, f := range found {
		if saving, ok := new(big.Rat).SetString(f.Saving); ok && saving.Sign() > 0 {
			sums[f.Currency] = saving.Add(saving, cmp.Or(sums[f.Currency], new(big.Rat)))
			counts[f.Currency]++
		}
	}
	for _, currency := range slices.Sorted(maps.Keys(sums)) {
		out = append(out, cost.Waste{Currency: currency, Findings: counts[currency], Month: sums[currency].FloatString(api.CostPlaces)})
	}
	return out, err
}

func costExport(r service.Request, in *costMonthInput) error {
	m, visible, err := costMonth(r, in.Month)
	if err != nil {
		return err
	}
	return r.Download("text/csv; charset=utf-8", func(begin func(name string) io.Writer) error {
		return m.Export(begin("focus-"+m.Name+".csv"), visible)
	})
}

func costPricing(r service.Request, _ *costInput) error {
	view, includes, err := costTenants(r)
	if err != nil {
		return err
	}
	out := []cost.Pricing{}
	for t := range fsm.Tenants.All(view) {
		if !includes(t.Name) {
			continue
		}
		p := cost.Pricing{Tenant: t.Name}
		if from := fsm.PricedTenant(view, t.Name); from != nil {
			p.From, p.PriceBook, p.Currency = from.Name, from.PriceBook, fsm.BookOf(view, t.Name).Currency
			p.Rate, p.Month = fsm.RateOf(view, t.Name, r.Now()), api.FormatAmount(fsm.MonthlyCost(view, t.Name, r.Now(), false))
		}
		out = append(out, p)
	}
	return r.Answer(out)
}

func costBudgets(r service.Request, _ *costInput) error {
	view, includes, err := costTenants(r)
	if err != nil {
		return err
	}
	all, err := billing.Budgets(view, r.Now())
	if err != nil {
		return err
	}
	return r.Answer(slices.DeleteFunc(all, func(s cost.BudgetStatus) bool {
		return !includes(s.Tenant) || !r.Sees(api.KindBudget, api.Key(s.Tenant, s.Name))
	}))
}
