package cost

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteOmittedPrices warns of a new rate that lacks prices of the one before it, because a rate inherits nothing.
func noteOmittedPrices(plan *service.Plan, name string) {
	was := fsm.PriceBooks.Get(plan.Before, name)
	book := fsm.PriceBooks.Get(plan.After, name)
	if was == nil || book == nil {
		return
	}
	rates := slices.SortedFunc(slices.Values(book.Rates), func(a, b api.PriceRate) int { return strings.Compare(a.From, b.From) })
	for i := 1; i < len(rates); i++ {
		if slices.ContainsFunc(was.Rates, func(r api.PriceRate) bool { return r.From == rates[i].From }) {
			continue
		}
		had := pricesOf(&rates[i-1])
		maps.DeleteFunc(had, func(field, price string) bool { return price == "" || pricesOf(&rates[i])[field] != "" })
		if len(had) > 0 {
			plan.Add(plannote.Warning("price_omitted", "the rate from %s omits these prices, which then no longer apply: %s",
				rates[i].From, strings.Join(slices.Sorted(maps.Keys(had)), ", ")).On(api.KindPriceBook, name))
		}
	}
}

func pricesOf(r *api.PriceRate) map[string]string {
	prices := map[string]string{"vm_hour": r.VMHour, "cpu_hour": r.CPUHour, "memory_gib_hour": r.MemoryGiBHour,
		"disk_gib_month": r.DiskGiBMonth, "snapshot_month": r.SnapshotMonth, "egress_gib": r.EgressGiB}
	for pool, price := range r.Pools {
		prices["pools."+pool] = price
	}
	return prices
}
