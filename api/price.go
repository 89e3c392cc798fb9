package api

import (
	"math/big"
	"strings"
)

// Price sets what a tenant is charged for allocated resources, whether its VMs run or not. Amounts are decimal numbers with up
// to six places, e.g. "0.012". Omitted items are free.
type Price struct {
	Currency      string `json:"currency"`                 // three letters (ISO 4217), e.g. EUR
	CPUHour       string `json:"cpu_hour,omitzero"`        // per vCPU
	MemoryGiBHour string `json:"memory_gib_hour,omitzero"` // per GiB of memory
	DiskGiBMonth  string `json:"disk_gib_month,omitzero"`  // per GiB of volumes, for HoursPerMonth
	SnapshotMonth string `json:"snapshot_month,omitzero"`  // per snapshot, for HoursPerMonth
	VMHour        string `json:"vm_hour,omitzero"`         // per VM, in addition to its resources
}

// HoursPerMonth is how long a month is in prices: 30 days, whatever the calendar
// says.
const HoursPerMonth = 30 * 24

// CostPlaces is how many decimal places a cost has.
const CostPlaces = 6

// Cost is what a usage costs at a price.
type Cost struct {
	Currency string `json:"currency"`
	Hour     string `json:"hour"`   // decimal, rounded to CostPlaces
	Month    string `json:"month"`  // of HoursPerMonth, rounded to CostPlaces
	Tenant   string `json:"tenant"` // whose price it is: the tenant's own, or of the nearest one above it that has one
}

var (
	currencyForm = lazyRegexp(`^[A-Z]{3}$`)
	amountForm   = lazyRegexp(`^(0|[1-9][0-9]{0,8})(\.[0-9]{1,6})?$`)
)

func (c *Price) parts() []struct{ field, amount string } {
	return []struct{ field, amount string }{{"cpu_hour", c.CPUHour}, {"memory_gib_hour", c.MemoryGiBHour}, {"disk_gib_month", c.DiskGiBMonth},
		{"snapshot_month", c.SnapshotMonth}, {"vm_hour", c.VMHour}}
}

func (c *Price) check(p *problems) {
	if c == nil {
		return
	}
	if !currencyForm().MatchString(c.Currency) {
		p.add("price.currency", "is %q", CleanText(c.Currency, NameLengthMax)).Allow("three capital letters, as EUR")
	}
	for _, part := range c.parts() {
		if part.amount != "" && !amountForm().MatchString(part.amount) {
			p.add("price."+part.field, "is %q", CleanText(part.amount, NameLengthMax)).Allow("a decimal number from 0 on with up to six places, as \"0.012\"")
		}
	}
}

// Of is what a usage costs at the price.
func (c *Price) Of(u *Usage) Cost {
	month, gib := big.NewRat(HoursPerMonth, 1), big.NewRat(1<<30, 1)
	hour := new(big.Rat)
	charge := func(amount string, count int64, per ...*big.Rat) {
		price, ok := new(big.Rat).SetString(amount)
		if !ok { // left out
			return
		}
		price.Mul(price, big.NewRat(count, 1))
		for _, by := range per {
			price.Quo(price, by)
		}
		hour.Add(hour, price)
	}
	charge(c.CPUHour, u.CPUs)
	charge(c.MemoryGiBHour, u.MemoryBytes, gib)
	charge(c.DiskGiBMonth, u.DiskBytes, gib, month)
	charge(c.SnapshotMonth, u.Snapshots, month)
	charge(c.VMHour, u.VMs)
	return Cost{Currency: c.Currency, Hour: decimal(hour), Month: decimal(month.Mul(month, hour))}
}

// decimal is a number with at least two places and no zeros after those.
func decimal(r *big.Rat) string {
	text := r.FloatString(CostPlaces)
	whole, places, _ := strings.Cut(text, ".")
	return whole + "." + places[:2] + strings.TrimRight(places[2:], "0")
}
