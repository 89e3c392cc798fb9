package httpd

import (
	"math/big"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

type usageInput struct {
	ReadOptions
	Tenant string `query:"tenant" maxLength:"63" doc:"name of the tenant; default: default"`
}

func (s *Server) registerUsage() error {
	return handle(s, route{method: http.MethodGet, path: "/v1/usage", right: authz.Right{Verb: authz.Read, Kind: api.KindTenant, Scope: authz.ScopeTenant},
		answer: api.TenantUsage{}, summary: "Show a tenant's usage and quota"}, (*exchange).usage)
}

func (x *exchange) usage(in *usageInput) error {
	view, err := x.barrier(in.ReadOptions)
	if err != nil {
		return err
	}
	t := fsm.Tenants.Get(view, x.tenant)
	if t == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, x.tenant)
	}
	x.index(view.Index())
	own, total := fsm.ReportedUsage(view, t.Name)
	out := api.TenantUsage{Tenant: t.Name, Own: own, Total: total, Quota: t.Quota}
	if price, from := fsm.PriceOf(view, t.Name); price != nil {
		cost := price.Of(&out.Total)
		cost.Tenant = from
		out.Cost = &cost
	} else {
		out.Cost = x.bookCost(view, t.Name)
	}
	if view.ClusterVersion() >= fsm.Version7 { // after the cost, which is that of the volumes alone
		out.Disk, out.Pools = fsm.SpaceUsageOf(view, fsm.Subtree(view, t.Name)...)
		ownDisk, _ := fsm.SpaceUsageOf(view, t.Name)
		out.Own.DiskBytes, out.Total.DiskBytes = ownDisk.Total(), out.Disk.Total()
	}
	out.Ceiling = fsm.TenantCeiling(view, t.Name)
	if by := fsm.SuspendedBy(view, t.Name); by != nil {
		out.Suspension = by.Suspension
	}
	return x.answer(http.StatusOK, out)
}

// bookCost is the cost in the usage of a tenant that has a price book; nil: it has none.
func (x *exchange) bookCost(view *fsm.View, tenant string) *api.Cost {
	from := fsm.PricedTenant(view, tenant)
	if from == nil {
		return nil
	}
	month := new(big.Int)
	for _, name := range fsm.Subtree(view, tenant) {
		month.Add(month, fsm.MonthlyCost(view, name, x.now(), false))
	}
	hour := new(big.Int).Add(month, big.NewInt(api.HoursPerMonth/2))
	return &api.Cost{Tenant: from.Name, Currency: fsm.BookOf(view, tenant).Currency, Month: api.FormatAmount(month),
		Hour: api.FormatAmount(hour.Quo(hour, big.NewInt(api.HoursPerMonth)))}
}
