package api

// KindBudget is the kind of Budget.
const KindBudget = "budget"

var budgetKind = describe[Budget](Kind{Name: KindBudget, Plural: "budgets", UserEdits: true, TenantScope: true, Access: AccessSetting,
	Since: 2})

// What a budget does when it is used up.
const (
	BudgetAlert        = "alert"
	BudgetRefuseGrowth = "refuse_growth"
)

// BudgetWarningsMax is how many thresholds a budget has.
const BudgetWarningsMax = 8

// Budget limits the monthly cost of its tenant and of the tenants below it. It never stops a guest, a failover or a restore.
type Budget struct {
	Meta
	Description string `json:"description,omitzero"`
	Month       string `json:"month"`         // amount in the currency of the tenant's prices
	Warn        []int  `json:"warn,omitzero"` // alerts fire when the cost or its forecast reaches these percentages; default [80, 100]
	Then        string `json:"then,omitzero"` // alert (default), or refuse_growth: also refuse VMs and volumes that would cost more a month
}

// Validate implements Object.
func (b *Budget) Validate() error {
	var p problems
	b.check(&p, true)
	checkDescription(&p, b.Description)
	if checkAmount(&p, "month", b.Month, true); amountForm().MatchString(b.Month) && Millionths(b.Month) == 0 {
		_ = p.add("month", "is 0").Allow("an amount above 0")
	}
	checkOneOf(&p, "then", b.Then, "", BudgetAlert, BudgetRefuseGrowth)
	if len(b.Warn) > BudgetWarningsMax {
		_ = p.add("warn", "has %d entries", len(b.Warn)).Allow("at most %d", BudgetWarningsMax)
	}
	for _, percent := range b.Warn {
		if percent < 1 || percent > 10*PercentMax {
			_ = p.add("warn", "invalid value %d", percent).Allow("percentages from 1 to 1000")
		}
	}
	return p.err()
}

// PlannedCost is how a plan changes the cost of a month of HoursPerMonth. Amounts are decimal numbers.
type PlannedCost struct {
	Tenant     string `json:"tenant"`
	Currency   string `json:"currency"`
	Change     string `json:"change"`
	Month      string `json:"month"`                // of the tenant alone, after the change
	Budget     string `json:"budget,omitzero"`      // key of the tightest budget that covers the tenant
	BudgetLeft string `json:"budget_left,omitzero"` // after the change; negative if it is exceeded
}

// Thresholds is Warn with its default.
func (b *Budget) Thresholds() []int {
	if len(b.Warn) == 0 {
		return []int{80, 100}
	}
	return b.Warn
}
