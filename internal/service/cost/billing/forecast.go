package billing

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/fsm"
)

// outlook is the cost of a group so far, and at the end of the month.
type outlook struct {
	spent, forecast big.Int
	name            string

	// Of the whole month, for explanations.
	seconds, running, cpus, memory, disks, snapshots, sent float64
}

// outlooks projects each group to the end of the month, at the rates that will apply then. Traffic continues at its average, which
// is taken over at least a day.
func (m *Month) outlooks(visible Visible, keyOf func(*api.Meter, *api.MeteredUse) string) (map[group]*outlook, error) {
	out, whole := map[group]*outlook{}, *m
	whole.Through = m.End
	traffic := m.trafficFactor()
	of := func(meter *api.Meter, u *api.MeteredUse) *outlook {
		return entry(out, group{keyOf(meter, u), m.ratesOf(&u.Footprint).currency})
	}
	err := m.eachUse(visible, func(meter *api.Meter, u *api.MeteredUse) {
		o := of(meter, u)
		o.spent.Add(&o.spent, m.price(u, nil).total())
	})
	if err != nil {
		return nil, err
	}
	return out, whole.eachUse(visible, func(meter *api.Meter, u *api.MeteredUse) {
		o, seconds := of(meter, u), float64(sum(u.Seconds))
		o.forecast.Add(&o.forecast, m.forecast(u))
		o.name, o.sent = meter.Kind+"/"+api.Key(u.Tenant, u.Name), o.sent+float64(sum(u.EgressBytes))*traffic
		o.seconds, o.cpus, o.memory = o.seconds+seconds, o.cpus+seconds*float64(u.CPUs), o.memory+seconds*float64(u.MemoryBytes)
		o.snapshots += seconds * float64(u.Snapshots)
		for _, size := range u.Disks {
			o.disks += seconds * float64(size)
		}
		if u.Node != "" {
			o.running += seconds
		}
	})
}

// trafficFactor leads from the traffic so far to that of the whole month.
func (m *Month) trafficFactor() float64 {
	return 1 + m.End.Sub(m.Through).Seconds()/float64(max(m.meteredSeconds(), 24*3600))
}

// forecast is the cost of a use that was counted until the end of the month.
func (m *Month) forecast(u *api.MeteredUse) *big.Int {
	priced := m.price(u, nil)
	if len(u.EgressBytes) > 0 { // addresses are counted until the end already
		priced[network].Set(scaled(&priced[network], m.trafficFactor()))
	}
	return priced.total()
}

// Analyze compares the month's forecast with the month before.
func (m *Month) Analyze(visible Visible, operator bool) (*cost.Analysis, error) {
	previous, err := Open(m.view, m.Start.AddDate(0, -1, 0).Format(api.MonthLayout), m.Through)
	if err != nil {
		return nil, err
	}
	byObject := func(meter *api.Meter, _ *api.MeteredUse) string { return meter.Kind + meter.ID }
	before, err := previous.outlooks(visible, byObject)
	if err != nil {
		return nil, err
	}
	now, err := m.outlooks(visible, byObject)
	if err != nil {
		return nil, err
	}
	for g := range before {
		entry(now, g)
	}
	out := &cost.Analysis{Month: m.Name, Forecasts: []cost.Forecast{}, Changes: []cost.Difference{}}
	totals, changes := map[string]*[3]big.Int{}, map[group]*big.Int{}
	for g, o := range now {
		was := entry(before, g)
		for i, amount := range []*big.Int{&was.spent, &o.spent, &o.forecast} {
			entry(totals, g.currency)[i].Add(&entry(totals, g.currency)[i], amount)
		}
		if o.forecast.Cmp(&was.spent) != 0 {
			changes[g] = new(big.Int).Sub(&o.forecast, &was.spent)
		}
	}
	delete(totals, "")
	for _, currency := range slices.Sorted(maps.Keys(totals)) {
		t := totals[currency]
		f := cost.Forecast{Currency: currency, Spent: api.FormatAmount(&t[1]), Forecast: api.FormatAmount(&t[2])}
		if previous.Known() {
			f.Previous = api.FormatAmount(&t[0])
		}
		out.Forecasts = append(out.Forecasts, f)
	}
	order := slices.SortedFunc(maps.Keys(changes), func(a, b group) int {
		return cmp.Or(changes[b].CmpAbs(changes[a]), strings.Compare(a.key+a.currency, b.key+b.currency))
	})
	for _, g := range order[:min(len(order), cost.ChangesMax)] {
		was, o := before[g], now[g]
		out.Changes = append(out.Changes, cost.Difference{Object: cmp.Or(o.name, was.name), Currency: g.currency, Why: explain(was, o),
			Previous: api.FormatAmount(&was.spent), Forecast: api.FormatAmount(&o.forecast), Change: api.FormatAmount(changes[g])})
	}
	if operator {
		var r *cost.Report
		if r, err = m.Report("month", nil, true); err == nil {
			out.Operator = r.Operator
		}
	}
	return out, err
}

// explain names what differs between an object's two months. Sizes are averages.
func explain(was, now *outlook) string {
	if was.seconds == 0 {
		return "new, or priced for the first time"
	} else if now.seconds == 0 {
		return "deleted, or without a price"
	}
	var reasons []string
	differs := func(format string, a, b float64) {
		if x, y := fmt.Sprintf("%.4g", a), fmt.Sprintf("%.4g", b); x != y {
			reasons = append(reasons, fmt.Sprintf(format, x, y))
		}
	}
	gib := float64(api.GiB)
	differs("%s -> %s vCPUs", was.cpus/was.seconds, now.cpus/now.seconds)
	differs("%s -> %s GiB of memory", was.memory/was.seconds/gib, now.memory/now.seconds/gib)
	differs("%s -> %s GiB of disks", was.disks/was.seconds/gib, now.disks/now.seconds/gib)
	differs("%s -> %s snapshots", was.snapshots/was.seconds, now.snapshots/now.seconds)
	differs("running %s%% -> %s%%", float64(int(100*was.running/was.seconds+0.5)), float64(int(100*now.running/now.seconds+0.5)))
	differs("%s -> %s GiB sent", float64(int(was.sent/gib)), float64(int(now.sent/gib)))
	perSecond := func(o *outlook) string {
		amount, _ := o.forecast.Float64()
		return fmt.Sprintf("%.3g", amount/o.seconds)
	}
	if len(reasons) == 0 && perSecond(was) != perSecond(now) {
		reasons = append(reasons, "prices changed")
	}
	differs("%s -> %s hours", float64(int(was.seconds/3600)), float64(int(now.seconds/3600)))
	return cmp.Or(strings.Join(reasons, ", "), "rounding")
}

// Payers lists the tenants whose budgets count a use: its own, and those that were above it at the time.
func Payers(view *fsm.View, f *api.Footprint) []string {
	if OfLiveTenant(view, f) {
		return append([]string{f.Tenant}, f.Parents...)
	}
	return slices.DeleteFunc(slices.Clone(f.Parents), func(name string) bool { // it may be a later tenant of that name
		t := fsm.Tenants.Get(view, name)
		return t == nil || t.Created > f.TenantCreated
	})
}

// OfLiveTenant reports whether a use belongs to a tenant that exists, and not to an earlier one with the same name.
func OfLiveTenant(view *fsm.View, f *api.Footprint) bool {
	t := fsm.Tenants.Get(view, f.Tenant)
	return t != nil && t.Created == f.TenantCreated
}

// reached returns an amount as a percentage of a budget, rounded down to one place, and the highest threshold at or below it.
func reached(b *api.Budget, amount *big.Int) (percent float64, threshold int) {
	share := new(big.Int).Mul(amount, big.NewInt(1000))
	permille, _ := share.Quo(share, big.NewInt(api.Millionths(b.Month))).Float64()
	for _, warn := range b.Thresholds() {
		if permille >= float64(10*warn) {
			threshold = max(threshold, warn)
		}
	}
	return permille / 10, threshold
}

// PlannedCosts compares the monthly cost of tenants in two states. budgets says whose budgets may be shown.
func PlannedCosts(before, after *fsm.View, tenants []string, now time.Time, budgets func(tenant string) bool) (out []api.PlannedCost) {
	for _, tenant := range tenants {
		was, will := fsm.BookOf(before, tenant), fsm.BookOf(after, tenant)
		if was == nil && will == nil {
			continue
		}
		old, month, moves := fsm.MonthlyCost(before, tenant, now, false), fsm.MonthlyCost(after, tenant, now, false), new(big.Int)
		for t := range fsm.Tasks.By(after, "state", api.TaskPending) {
			if t.Tenant == tenant && t.Created > before.Index() {
				moves.Add(moves, fsm.MoveCost(after, t, now))
			}
		}
		month.Add(month, moves)
		if was != nil && will != nil && was.Currency != will.Currency && old.Sign() != 0 {
			out = append(out, api.PlannedCost{Tenant: tenant, Currency: was.Currency, Change: api.FormatAmount(old.Neg(old)), Month: "0.00"})
			old = new(big.Int)
		}
		if old.Cmp(month) == 0 {
			continue
		}
		c := api.PlannedCost{Tenant: tenant, Currency: cmp.Or(will, was).Currency, Month: api.FormatAmount(month),
			Change: api.FormatAmount(old.Sub(month, old))}
		var least *big.Int
		for _, t := range fsm.Lineage(after, tenant) {
			for b := range fsm.Budgets.Prefix(after, t.Name+"/") {
				left := fsm.BudgetLeft(after, b, now, b.Then == api.BudgetRefuseGrowth)
				if left.Sub(left, moves); budgets(t.Name) && (least == nil || left.Cmp(least) < 0) {
					least, c.Budget, c.BudgetLeft = left, api.Key(b.Tenant, b.Name), api.FormatAmount(left)
				}
			}
		}
		out = append(out, c)
	}
	return out
}
