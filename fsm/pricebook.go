package fsm

import (
	"math/big"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// The tables of prices and costs.
var (
	PriceBooks   = table[api.PriceBook](api.KindPriceBook)
	RetiredBooks = table[api.PriceBook]("retired_price_book", since[api.PriceBook](2))
	NodeCosts    = table[api.NodeCost](api.KindNodeCost)
	CostConfigs  = table[api.CostConfig](api.KindCostConfig)
)

// pricedTenants is the name under which tenants with a price block are counted.
const pricedTenants = "tenant with price"

func costService() service {
	return service{
		tables: []anyTable{PriceBooks, RetiredBooks, NodeCosts, CostConfigs, Budgets, Meterings, Meters, Statements, StatementParts,
			LicenseIssuers, Licenses, LicenseRecords, SoftwareLicenses, LicenseHolds, meterSweeps},
		transitions: []erasable{ReportConsumption, AddToStatement, RevokeLicense, sweepMeters},
		rules: map[string]any{
			api.KindPriceBook:       costLimited(PriceBooks, checkPriceBook),
			api.KindNodeCost:        costLimited(NodeCosts, nil),
			api.KindBudget:          costLimited(Budgets, nil),
			api.KindLicenseIssuer:   costLimited(LicenseIssuers, checkIssuer),
			api.KindLicense:         rule[api.License](checkLicense),
			api.KindSoftwareLicense: costLimited(SoftwareLicenses, checkSoftwareLicense),
		},
	}
}

// costLimited applies api.CostObjectsMax before a rule, which may be nil.
func costLimited[T any, P object[T]](t Table[T, P], then rule[T]) rule[T] {
	return func(tx *Tx, before, after *T) *api.Error {
		if before == nil && t.Len(tx) >= api.CostObjectsMax {
			return api.Errorf(api.CodeLimit, "the cluster has %d objects of this kind", api.CostObjectsMax).Allow("at most %d", api.CostObjectsMax)
		}
		if then == nil {
			return nil
		}
		return then(tx, before, after)
	}
}

// checkPriceBook keeps a deleted book until the months that it may price are closed.
func checkPriceBook(tx *Tx, before, after *api.PriceBook) *api.Error {
	if after != nil {
		RetiredBooks.delete(tx, after.Name)
		return nil
	}
	if RetiredBooks.Len(tx) >= api.CostObjectsMax {
		return api.Errorf(api.CodeLimit, "%d price books were deleted in this month", api.CostObjectsMax).Do("delete it next month")
	}
	RetiredBooks.put(tx, *before)
	return nil
}

// checkCurrencies runs at the end of an entry, so that one file can change the currency everywhere. Price blocks may have several
// currencies, as in cluster version 1, unless there is a price book or one budget covers them.
func checkCurrencies(tx *Tx) *api.Error {
	affects := func(c change) bool {
		return c.after != nil && (c.kind == api.KindTenant || c.kind == api.KindPriceBook || c.kind == api.KindBudget)
	}
	if PriceBooks.Len(tx)+Budgets.Len(tx) == 0 || !slices.ContainsFunc(tx.changes, affects) {
		return nil
	}
	if book := first(PriceBooks.All(tx)); book != nil {
		mixed := func(kind, name, currency string) *api.Error {
			return api.Invalid("currency", "is %s, but price book %s has %s", currency, book.Name, book.Currency).On(kind, name).
				Allow("one currency for all price books and tenants")
		}
		for b := range PriceBooks.All(tx) {
			if b.Currency != book.Currency {
				return mixed(api.KindPriceBook, b.Name, b.Currency)
			}
		}
		for t := range Tenants.All(tx) {
			if t.Price != nil && t.Price.Currency != book.Currency {
				return mixed(api.KindTenant, t.Name, t.Price.Currency).At("price.currency")
			}
		}
		return nil
	}
	for b := range Budgets.All(tx) {
		if all := Currencies(tx, Subtree(tx, b.Tenant)); len(all) > 1 {
			return api.Invalid("month", "would add prices in %s and %s", all[0], all[1]).On(api.KindBudget, api.Key(b.Tenant, b.Name)).
				Allow("one currency for a tenant with a budget and the tenants below it")
		}
	}
	return nil
}

// Currencies lists the currencies in which tenants are charged.
func Currencies(r Reader, tenants []string) (all []string) {
	for _, name := range tenants {
		if book := BookOf(r, name); book != nil && !slices.Contains(all, book.Currency) {
			all = append(all, book.Currency)
		}
	}
	return all
}

// Lineage lists a tenant and the tenants above it, nearest first.
func Lineage(r Reader, tenant string) (all []*api.Tenant) {
	for t := Tenants.Get(r, tenant); t != nil && len(all) < api.TenantDepthMax; t = Tenants.Get(r, t.Parent) {
		all = append(all, t)
	}
	return all
}

// Subtree lists a tenant and the tenants below it.
func Subtree(r Reader, tenant string) []string {
	all := []string{tenant}
	for child := range Tenants.By(r, "parent", tenant) {
		all = append(all, Subtree(r, child.Name)...)
	}
	return all
}

// PricedTenant is the nearest tenant, from this one up, with a price block or a price book; nil: there is none.
func PricedTenant(r Reader, tenant string) *api.Tenant {
	for _, t := range Lineage(r, tenant) {
		if t.Price != nil || t.PriceBook != "" {
			return t
		}
	}
	return nil
}

// BookOf returns the prices of a tenant; nil: it has none. The book of a price block has no name.
func BookOf(r Reader, tenant string) *api.PriceBook {
	switch t := PricedTenant(r, tenant); {
	case t == nil:
		return nil
	case t.Price != nil:
		return t.Price.Book()
	default:
		return PriceBooks.Get(r, t.PriceBook)
	}
}

// RateOf returns the rate of a tenant at a time; nil: it has none.
func RateOf(r Reader, tenant string, at time.Time) *api.PriceRate {
	if book := BookOf(r, tenant); book != nil {
		return book.On(at.UTC().Format(time.DateOnly))
	}
	return nil
}

// MonthlyCost is what the objects of one tenant cost for api.HoursPerMonth, in millionths. With allRunning, VMs that are switched off
// count as running. Traffic is not included.
func MonthlyCost(r Reader, tenant string, at time.Time, allRunning bool) *big.Int {
	rate := RateOf(r, tenant, at)
	if rate == nil {
		return new(big.Int)
	}
	u := r.used(tenant)
	on, off := api.Footprint{VMs: u.VMs, CPUs: u.CPUs, MemoryBytes: u.MemoryBytes, Snapshots: u.Snapshots}, api.Footprint{}
	for v := range Volumes.Prefix(r, tenant+"/") {
		addDisk(r, &on, v)
	}
	addTenantUse(r, &on, tenant)
	if !allRunning && rate.StoppedPercent != nil {
		for vm := range VMs.Prefix(r, tenant+"/") {
			if !vm.On() {
				off.CPUs, off.MemoryBytes = off.CPUs+int64(vm.CPUs), off.MemoryBytes+vm.MostMemory()
			}
		}
		on.CPUs, on.MemoryBytes = on.CPUs-off.CPUs, on.MemoryBytes-off.MemoryBytes
	}
	sum := rate.Monthly(&on, true)
	return sum.Add(sum, rate.Monthly(&off, false))
}
