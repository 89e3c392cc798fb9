package billing

import (
	"cmp"
	"math/big"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

const unitEgress = "egress_gib"

type tariff struct {
	price api.Price
	book  string
}

// rates is a tariff on each day of a month.
type rates struct {
	currency string // empty: there is no price
	days     [31]*api.PriceRate
}

func (m *Month) ratesOf(f *api.Footprint) *rates {
	key := tariff{f.Price, f.PriceBook}
	if known := m.rates[key]; known != nil {
		return known
	}
	book, r := f.Price.Book(), &rates{}
	if i := slices.IndexFunc(m.Books, func(b *api.PriceBook) bool { return b.Name == f.PriceBook }); i >= 0 {
		book = m.Books[i]
	}
	r.currency, m.rates[key] = book.Currency, r
	for day := range r.days {
		r.days[day] = book.On(m.Start.AddDate(0, 0, day).Format(time.DateOnly))
	}
	return r
}

// item is the smallest thing that is charged: one unit of one use on one day. Its cost is rounded once; every total is a sum of items.
type item struct {
	api.Charge
	seconds int64 // 1 for traffic
	cost    *big.Int
}

// items calls visit for each run of days, from first to last, that have the same items.
func (m *Month) items(u *api.MeteredUse, visit func(first, last int, items []item)) {
	r := m.ratesOf(&u.Footprint)
	for day := 0; day < len(u.Seconds); {
		first, rate, seconds := day, r.days[day], u.Seconds[day]
		for day < len(u.Seconds) && r.days[day] == rate && u.Seconds[day] == seconds {
			day++
		}
		if rate == nil || seconds == 0 {
			continue
		}
		var items []item
		for _, c := range rate.Charges(&u.Footprint, u.Node != "") {
			items = append(items, item{c, seconds, c.Cost(seconds)})
		}
		visit(first, day-1, items)
	}
	for day, sent := range u.EgressBytes {
		if rate := r.days[day]; sent > 0 && rate != nil && rate.EgressGiB != "" {
			c := api.Charge{Unit: unitEgress, Price: api.Millionths(rate.EgressGiB) * api.PercentMax, Count: sent, Per: api.GiB}
			visit(day, day, []item{{c, 1, c.Cost(1)}})
		}
	}
}

// Categories of cost.
const (
	compute = iota
	storage
	network
)

func category(unit string) int {
	switch unit {
	case "disk_gib_month", "snapshot_month", "backup_gib_month", "image_gib_month":
		return storage
	case unitEgress, "address_month":
		return network
	}
	return compute
}

// costs is millionths by category.
type costs [3]big.Int

func (c *costs) add(other *costs) {
	for i := range c {
		c[i].Add(&c[i], &other[i])
	}
}

func (c *costs) total() *big.Int {
	sum := new(big.Int).Add(&c[compute], &c[storage])
	return sum.Add(sum, &c[network])
}

// price returns the cost of a use, and adds it to days unless that is nil.
func (m *Month) price(u *api.MeteredUse, days *[31]big.Int) *costs {
	var out costs
	var n, all big.Int
	m.items(u, func(first, last int, items []item) {
		all.SetInt64(0)
		for _, it := range items {
			sum := &out[category(it.Unit)]
			sum.Add(sum, n.Mul(it.cost, big.NewInt(int64(last-first+1))))
			all.Add(&all, it.cost)
		}
		for day := first; days != nil && day <= last; day++ {
			days[day].Add(&days[day], &all)
		}
	})
	return &out
}

func sum(values []int64) (total int64) {
	for _, v := range values {
		total += v
	}
	return total
}

// entry returns the value of a key, which it creates if needed.
func entry[K comparable, V any](m map[K]*V, key K) *V {
	if m[key] == nil {
		m[key] = new(V)
	}
	return m[key]
}

func (m *Month) config() *api.CostConfig { return cmp.Or(m.Config, &api.CostConfig{}) }
