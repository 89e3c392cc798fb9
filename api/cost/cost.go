// Package cost holds the types of cost reports. Nothing here is replicated state. Amounts are decimal numbers with up to six places.
package cost

import (
	"math/big"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Query selects and groups the use of one month.
type Query struct {
	Month  string // e.g. 2027-01; default: the current one
	By     string // tenant (default), vm, node, month or label:KEY
	Tenant string // only this tenant and those below it; default: all
}

// Report is the cost and energy of one month.
type Report struct {
	Month    string    `json:"month"`
	By       string    `json:"by"`
	Through  time.Time `json:"through"`
	Metering bool      `json:"metering"`      // false until the cluster has a price, a budget or another cost setting
	Hash     string    `json:"hash,omitzero"` // SHA-256 of the statement, once the month is closed
	Lines    []Line    `json:"lines"`
	Totals   []Line    `json:"totals"` // one for each currency
	Days     []Day     `json:"days"`

	EstimatedSeconds int64     `json:"estimated_seconds,omitzero"` // the cluster was down, and use is assumed to have continued
	CoveragePercent  *float64  `json:"coverage_percent,omitzero"`  // share of node time for which traffic and energy were reported
	Operator         *Operator `json:"operator,omitzero"`          // only for callers who may list node costs
}

// Line is the use of one group in one currency. Use without a price has no currency.
type Line struct {
	Key      string `json:"key"` // empty: no node, or without the label
	Currency string `json:"currency,omitzero"`
	Cost     string `json:"cost"`
	Compute  string `json:"compute"`
	Storage  string `json:"storage"`
	Network  string `json:"network"`
	Energy
}

// Energy includes the facility's overhead (PUE). A value that is absent is unknown.
type Energy struct {
	KWh      *float64 `json:"kwh,omitzero"`
	CarbonKg *float64 `json:"carbon_kg,omitzero"`
	Sources  []string `json:"sources,omitzero"` // redfish, rapl or estimate
}

// Day is the cost of one day in UTC.
type Day struct {
	Day      string `json:"day"`
	Currency string `json:"currency"`
	Cost     string `json:"cost"`
}

// Operator is what the cluster has cost its operator in a month, in the currency of the prices.
type Operator struct {
	Currency    string     `json:"currency,omitzero"`
	Nodes       []NodeLine `json:"nodes"`
	Licenses    string     `json:"licenses"`    // cost_month of software licenses
	Cost        string     `json:"cost"`        // nodes, electricity and licenses
	Unallocated string     `json:"unallocated"` // of all nodes
	Margin      string     `json:"margin,omitzero"`

	// Prices at which the running VMs would have paid for the cost, half through each.
	BreakEvenCPUHour       string `json:"break_even_cpu_hour,omitzero"`
	BreakEvenMemoryGiBHour string `json:"break_even_memory_gib_hour,omitzero"`
}

// NodeLine is the cost and the whole energy of one node.
type NodeLine struct {
	Node        string `json:"node"`
	Hardware    string `json:"hardware"`             // from node_cost
	Electricity string `json:"electricity,omitzero"` // absent: unknown
	Unallocated string `json:"unallocated"`          // the part of hardware that no running VM used
	Energy
}

// Analysis compares a month with the one before.
type Analysis struct {
	Month     string       `json:"month"`
	Forecasts []Forecast   `json:"forecasts"`         // one for each currency
	Changes   []Difference `json:"changes"`           // largest first, at most ChangesMax
	Waste     []Waste      `json:"waste,omitzero"`    // of the current month only
	Operator  *Operator    `json:"operator,omitzero"` // see Report
}

// ChangesMax is how many changes an analysis lists.
const ChangesMax = 50

// Forecast is the cost of a month if everything stays as it is now, and traffic continues at its average.
type Forecast struct {
	Currency string `json:"currency"`
	Previous string `json:"previous,omitzero"` // the month before; absent: unknown
	Spent    string `json:"spent"`
	Forecast string `json:"forecast"`
}

// Difference is a VM or volume whose forecast differs from its cost in the month before.
type Difference struct {
	Object   string `json:"object"` // e.g. vm/shop/web
	Currency string `json:"currency"`
	Previous string `json:"previous"`
	Forecast string `json:"forecast"`
	Change   string `json:"change"`
	Why      string `json:"why"`
}

// Waste is what the findings of cost optimize would save.
type Waste struct {
	Currency string `json:"currency"`
	Findings int    `json:"findings"`
	Month    string `json:"month"`
}

// Pricing is the prices of one tenant today.
type Pricing struct {
	Tenant    string         `json:"tenant"`
	From      string         `json:"from,omitzero"` // the tenant that sets them; absent: there are none
	PriceBook string         `json:"price_book,omitzero"`
	Currency  string         `json:"currency,omitzero"`
	Rate      *api.PriceRate `json:"rate,omitzero"`
	Month     string         `json:"month,omitzero"` // cost of the tenant's objects for 720 hours, without traffic
}

// BudgetStatus is a budget in the current month.
type BudgetStatus struct {
	Tenant       string  `json:"tenant"`
	Name         string  `json:"name"`
	Currency     string  `json:"currency,omitzero"` // absent: the tenant has no prices
	Month        string  `json:"month"`
	Spent        string  `json:"spent"`
	Forecast     string  `json:"forecast"`
	Allocated    string  `json:"allocated"`              // cost of 720 hours with all VMs running, which refuse_growth limits
	Percent      float64 `json:"percent"`                // the forecast as a share of the budget
	Reached      int     `json:"reached,omitzero"`       // the highest threshold that the forecast has reached
	SpentReached int     `json:"spent_reached,omitzero"` // the same for the cost so far
	Then         string  `json:"then"`
}

// Round writes an amount with two decimal places, for people.
func Round(amount string) string {
	r, ok := new(big.Rat).SetString(amount)
	if !ok {
		return amount
	}
	if text := r.FloatString(2); text != "-0.00" {
		return text
	}
	return "0.00"
}

// Signed is Round with a plus sign before an amount that is not negative.
func Signed(amount string) string {
	if strings.HasPrefix(amount, "-") {
		return "-" + Round(amount[1:])
	}
	return "+" + Round(amount)
}
