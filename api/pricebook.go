package api

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kinds that set prices and costs.
const (
	KindPriceBook  = "price_book"
	KindNodeCost   = "node_cost"
	KindCostConfig = "cost_config"
)

var (
	priceBookKind = describe[PriceBook](providerKind(KindPriceBook, "price_books"))
	nodeCostKind  = describe[NodeCost](providerKind(KindNodeCost, "node_costs")).
			filtersBy("nodes").selects("nodes")
	costConfigKind = describe[CostConfig](providerKind(KindCostConfig, "cost_config"))
)

// providerKind is a kind that the customers of a cluster do not see.
func providerKind(name, plural string) Kind {
	return Kind{Name: name, Plural: plural, UserEdits: true, Access: OperatorsRead | AuditorsRead | CustomRolesWrite, Since: 2}
}

// Limits and defaults of prices and costs.
const (
	CostObjectsMax    = 1000 // of each kind: price books, node costs, budgets, license issuers, licenses and software licenses
	RatesMax          = 64
	RatePoolsMax      = 64
	WattsMax          = 100_000
	GramsPerKWhMax    = 5000
	KeepMonthsDefault = 36
	KeepMonthsMax     = 120
)

// PriceBook is a list of prices that tenants can name. All price books have the same currency.
type PriceBook struct {
	Meta
	Description string      `json:"description,omitzero"`
	Currency    string      `json:"currency"` // three letters (ISO 4217), e.g. EUR
	Rates       []PriceRate `json:"rates" hcl:"rate"`
}

// PriceRate is the prices from one day until the next rate begins. Prices are decimal numbers with up to six places. When it is
// saved, a rate gets those that it omits from the rate before it.
type PriceRate struct {
	From           string            `json:"from,omitzero"` // first day in UTC, e.g. 2027-01-01; default: always
	VMHour         string            `json:"vm_hour,omitzero"`
	CPUHour        string            `json:"cpu_hour,omitzero"`
	MemoryGiBHour  string            `json:"memory_gib_hour,omitzero"`
	DiskGiBMonth   string            `json:"disk_gib_month,omitzero"`    // a month is 720 hours
	Pools          map[string]string `json:"pools,omitzero" keys:"pool"` // replaces disk_gib_month in these pools
	SnapshotMonth  string            `json:"snapshot_month,omitzero"`
	EgressGiB      string            `json:"egress_gib,omitzero"`      // all traffic that a VM sends
	StoppedPercent *int              `json:"stopped_percent,omitzero"` // share of the CPU and memory price for a stopped VM; default 100

	BackupGiBMonth string `json:"backup_gib_month,omitzero" since:"7"` // data of each backup, before deduplication; sampled hourly
	ImageGiBMonth  string `json:"image_gib_month,omitzero" since:"7"`  // files of images
	AddressMonth   string `json:"address_month,omitzero" since:"7"`    // each floating address
}

// Validate implements Object.
func (b *PriceBook) Validate() error {
	var p problems
	b.check(&p, false)
	checkDescription(&p, b.Description)
	if !currencyForm().MatchString(b.Currency) {
		_ = p.add("currency", "is %q", CleanText(b.Currency, NameLengthMax)).Allow("three capital letters, e.g. EUR")
	}
	if len(b.Rates) == 0 || len(b.Rates) > RatesMax {
		_ = p.add("rates", "has %d entries", len(b.Rates)).Allow("1 to %d", RatesMax)
		return p.err()
	}
	for i, r := range b.Rates {
		at := fmt.Sprintf("rates[%d].", i)
		r.check(&p, at)
		if slices.ContainsFunc(b.Rates[:i], func(other PriceRate) bool { return other.From == r.From }) {
			_ = p.add(at+"from", "overlaps another rate that begins on the same day").Allow("a different day for each rate")
		}
	}
	return p.err()
}

func (r *PriceRate) check(p *problems, at string) {
	checkDay(p, at+"from", r.From)
	fields := []string{"vm_hour", "cpu_hour", "memory_gib_hour", "disk_gib_month", "snapshot_month", "egress_gib",
		"backup_gib_month", "image_gib_month", "address_month"}
	for i, amount := range r.amounts() {
		checkAmount(p, at+fields[i], *amount, false)
	}
	if len(r.Pools) > RatePoolsMax {
		_ = p.add(at+"pools", "has %d entries", len(r.Pools)).Allow("at most %d", RatePoolsMax)
	}
	for _, pool := range slices.Sorted(maps.Keys(r.Pools)) {
		p.addErr(CheckName(at+"pools", pool))
		checkAmount(p, at+"pools", r.Pools[pool], true)
	}
	if s := r.StoppedPercent; s != nil && (*s < 0 || *s > PercentMax) {
		_ = p.add(at+"stopped_percent", "is %d", *s).Allow("0 to 100")
	}
}

func checkAmount(p *problems, field, amount string, required bool) {
	if (required || amount != "") && !amountForm().MatchString(amount) {
		_ = p.add(field, "is %q", CleanText(amount, NameLengthMax)).Allow(`0 to 999999999 with up to six decimal places, e.g. "0.012"`)
	}
}

func checkDay(p *problems, field, day string) {
	if _, err := time.Parse(time.DateOnly, day); day != "" && err != nil {
		_ = p.add(field, "is %q", CleanText(day, NameLengthMax)).Allow("a date, e.g. 2027-01-01")
	}
}

// On returns the rate of a day such as 2027-01-01; nil: none has begun.
func (b *PriceBook) On(day string) (rate *PriceRate) {
	for i := range b.Rates {
		if r := &b.Rates[i]; r.From <= day && (rate == nil || r.From > rate.From) {
			rate = r
		}
	}
	return rate
}

// CarryPrices gives each rate the prices of the rate before it that it omits. A stored rate that lacks such a price keeps it at 0.
func (b *PriceBook) CarryPrices(stored *PriceBook) {
	b.Rates = slices.Clone(b.Rates)
	for _, rate := range b.ratesByDay() {
		rate.carry(b.rateBefore(rate.From), func(price func(*PriceRate) bool) bool {
			if stored == nil || stored.On(rate.From) == nil || stored.On(rate.From).From != rate.From {
				return false
			}
			return price(stored.rateBefore(rate.From)) && !price(stored.On(rate.From))
		})
	}
}

func (b *PriceBook) ratesByDay() (rates []*PriceRate) {
	for i := range b.Rates {
		rates = append(rates, &b.Rates[i])
	}
	slices.SortFunc(rates, func(x, y *PriceRate) int { return strings.Compare(x.From, y.From) })
	return rates
}

// rateBefore returns an empty rate for the first one.
func (b *PriceBook) rateBefore(day string) *PriceRate {
	before := &PriceRate{}
	for _, rate := range b.ratesByDay() {
		if rate.From < day {
			before = rate
		}
	}
	return before
}

func (r *PriceRate) amounts() []*string {
	return []*string{&r.VMHour, &r.CPUHour, &r.MemoryGiBHour, &r.DiskGiBMonth, &r.SnapshotMonth, &r.EgressGiB,
		&r.BackupGiBMonth, &r.ImageGiBMonth, &r.AddressMonth}
}

// carry fills the omitted prices from another rate, except the dropped ones. dropped gets the test whether a rate has the price.
func (r *PriceRate) carry(from *PriceRate, dropped func(has func(*PriceRate) bool) bool) {
	for i, amount := range r.amounts() {
		if !dropped(func(other *PriceRate) bool { return *other.amounts()[i] != "" }) {
			*amount = cmp.Or(*amount, *from.amounts()[i])
		}
	}
	if !dropped(func(other *PriceRate) bool { return other.StoppedPercent != nil }) {
		r.StoppedPercent = cmp.Or(r.StoppedPercent, from.StoppedPercent)
	}
	pools := maps.Clone(from.Pools)
	maps.DeleteFunc(pools, func(pool, _ string) bool {
		return dropped(func(other *PriceRate) bool { return other.Pools[pool] != "" })
	})
	if len(pools) > 0 {
		maps.Copy(pools, r.Pools)
		r.Pools = pools
	}
}

// Book returns a price book with the same prices.
func (c *Price) Book() *PriceBook {
	return &PriceBook{Currency: c.Currency, Rates: []PriceRate{{VMHour: c.VMHour, CPUHour: c.CPUHour, MemoryGiBHour: c.MemoryGiBHour,
		DiskGiBMonth: c.DiskGiBMonth, SnapshotMonth: c.SnapshotMonth}}}
}

// Millionths reads a valid amount exactly. An empty one is 0.
func Millionths(amount string) int64 {
	whole, places, _ := strings.Cut(amount, ".")
	n, _ := strconv.ParseInt(whole+(places + "000000")[:CostPlaces], 10, 64)
	return n
}

// FormatAmount writes millionths as a decimal number with at least two places.
func FormatAmount(millionths *big.Int) string {
	return decimal(new(big.Rat).SetFrac(millionths, big.NewInt(1e6)))
}

// Charge is the price of one part of a footprint. A second of it is Count/Per units.
type Charge struct {
	Unit       string // the field of PriceRate that prices it, e.g. cpu_hour
	Pool       string
	Price      int64 // of a unit, in 1e-8 of the currency
	Count, Per int64
}

// Charges lists the parts of a footprint that have a price.
func (r *PriceRate) Charges(f *Footprint, running bool) (out []Charge) {
	const hour, month = 3600, HoursPerMonth * 3600
	add := func(unit, pool, price string, percent int, count, per int64) {
		if price != "" && count > 0 {
			out = append(out, Charge{unit, pool, Millionths(price) * int64(percent), count, per})
		}
	}
	percent := PercentMax
	if !running && r.StoppedPercent != nil {
		percent = *r.StoppedPercent
	}
	add("vm_hour", "", r.VMHour, PercentMax, f.VMs, hour)
	add("cpu_hour", "", r.CPUHour, percent, f.CPUs, hour)
	add("memory_gib_hour", "", r.MemoryGiBHour, percent, f.MemoryBytes, GiB*hour)
	for _, pool := range slices.Sorted(maps.Keys(f.Disks)) {
		add("disk_gib_month", pool, cmp.Or(r.Pools[pool], r.DiskGiBMonth), PercentMax, f.Disks[pool], GiB*month)
	}
	add("snapshot_month", "", r.SnapshotMonth, PercentMax, f.Snapshots, month)
	add("backup_gib_month", "", r.BackupGiBMonth, PercentMax, f.BackupBytes, GiB*month)
	add("image_gib_month", "", r.ImageGiBMonth, PercentMax, f.ImageBytes, GiB*month)
	add("address_month", "", r.AddressMonth, PercentMax, f.Addresses, month)
	return out
}

// Cost is the charge for a time in millionths, rounded half up.
func (c Charge) Cost(seconds int64) *big.Int {
	if over, price := bits.Mul64(uint64(c.Price), uint64(seconds)); over == 0 { // 128 bits are nearly always enough
		per := uint64(c.Per * PercentMax)
		high, low := bits.Mul64(price, uint64(c.Count))
		if high < per/2 {
			quotient, rest := bits.Div64(high, low, per)
			return new(big.Int).SetUint64(quotient + 2*rest/per)
		}
	}
	n, per := big.NewInt(c.Price), big.NewInt(c.Per*PercentMax)
	n.Mul(n, big.NewInt(c.Count)).Mul(n, big.NewInt(seconds)).Add(n, big.NewInt(c.Per*PercentMax/2))
	return n.Quo(n, per)
}

// Monthly is the cost of a footprint for HoursPerMonth, in millionths. A nil rate charges nothing.
func (r *PriceRate) Monthly(f *Footprint, running bool) *big.Int {
	sum := new(big.Int)
	if r != nil {
		for _, c := range r.Charges(f, running) {
			sum.Add(sum, c.Cost(HoursPerMonth*3600))
		}
	}
	return sum
}

// NodeCost is what nodes cost their operator, in the currency of the prices. If several match a node, the most specific one applies.
type NodeCost struct {
	Meta
	Description string            `json:"description,omitzero"`
	Nodes       map[string]string `json:"nodes,omitzero"` // only nodes with these labels
	Month       string            `json:"month,omitzero"` // of each node for 720 hours, without electricity
	Watts       []int             `json:"watts,omitzero"` // idle and at full load; used if a node cannot measure its power
}

// Validate implements Object.
func (c *NodeCost) Validate() error {
	var p problems
	c.check(&p, false)
	checkDescription(&p, c.Description)
	checkLabels(&p, "nodes", c.Nodes)
	checkAmount(&p, "month", c.Month, false)
	if w := c.Watts; len(w) > 0 && (len(w) != 2 || w[0] < 1 || w[1] < w[0] || w[1] > WattsMax) {
		_ = p.add("watts", "is not valid").Allow("idle and full power from 1 to %d, e.g. [90, 420]", WattsMax)
	}
	return p.err()
}

// NodeCostFor returns the matching cost with the most labels, and among equals the first; nil: none matches.
func NodeCostFor(costs []*NodeCost, labels map[string]string) (best *NodeCost) {
	for _, c := range costs {
		if MatchLabels(labels, c.Nodes) && (best == nil || len(c.Nodes) > len(best.Nodes)) {
			best = c
		}
	}
	return best
}

// CostConfig holds this region's settings for energy and cost, in its only row "cluster".
type CostConfig struct {
	Meta
	Provider          string   `json:"provider,omitzero"`              // your name in exports; default: debvisor
	KeepMonths        int      `json:"keep_months,omitzero"`           // closed months are kept this long; default 36
	PUE               float64  `json:"pue,omitzero"`                   // facility energy divided by IT energy; default 1
	KWhPrice          string   `json:"kwh_price,omitzero"`             // in the currency of the prices
	KWhPriceByHour    []string `json:"kwh_price_by_hour,omitzero"`     // instead, 24 prices beginning at 00:00 UTC
	GramsPerKWh       *int     `json:"grams_per_kwh,omitzero"`         // CO2 equivalent; default: unknown
	GramsPerKWhByHour []int    `json:"grams_per_kwh_by_hour,omitzero"` // instead, 24 values beginning at 00:00 UTC
	BMCPower          bool     `json:"bmc_power,omitzero"`             // each node receives the password of its Redfish BMC to read its power
}

// Validate implements Object.
func (c *CostConfig) Validate() error {
	var p problems
	if c.check(&p, false); c.Name != ConfigName {
		_ = p.add("name", "is %q", CleanText(c.Name, NameLengthMax)).Allow("%s", ConfigName)
	}
	checkText(&p, "provider", c.Provider, NameLengthMax)
	if c.KeepMonths < 0 || c.KeepMonths > KeepMonthsMax {
		_ = p.add("keep_months", "is %d", c.KeepMonths).Allow("1 to %d", KeepMonthsMax)
	}
	if inRange := c.PUE >= 1 && c.PUE <= 10; c.PUE != 0 && !inRange {
		_ = p.add("pue", "is %v", c.PUE).Allow("1 to 10")
	}
	checkAmount(&p, "kwh_price", c.KWhPrice, false)
	byHour := func(field string, values int, fixed bool) {
		if values > 0 && (values != 24 || fixed) {
			_ = p.add(field+"_by_hour", "has %d values", values).Allow("24 values, and no %s", field)
		}
	}
	byHour("kwh_price", len(c.KWhPriceByHour), c.KWhPrice != "")
	byHour("grams_per_kwh", len(c.GramsPerKWhByHour), c.GramsPerKWh != nil)
	for _, price := range c.KWhPriceByHour {
		checkAmount(&p, "kwh_price_by_hour", price, true)
	}
	for _, grams := range append([]int{*cmp.Or(c.GramsPerKWh, new(0))}, c.GramsPerKWhByHour...) {
		if grams < 0 || grams > GramsPerKWhMax {
			_ = p.add("grams_per_kwh", "is %d", grams).Allow("0 to %d", GramsPerKWhMax)
		}
	}
	return p.err()
}
