package alert

import (
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/cluster/analysis"
	"github.com/debvisor/debvisor/cluster/billing"
	"github.com/debvisor/debvisor/fsm"
)

const budgetsEvery = 15 * time.Second

// budgets fires for the highest threshold that the forecast has reached, and for the highest that the cost has. The alerts of lower
// thresholds stay as they are.
func (p *pass) budgets(out *observations) {
	if p.now.Sub(p.budgetsAt).Abs() >= budgetsEvery {
		if all, err := billing.Budgets(p.view, p.now); err == nil {
			p.budgetStates, p.budgetsAt = all, p.now
		}
	}
	for _, s := range p.budgetStates {
		key := api.Key(s.Tenant, s.Name)
		b := fsm.Budgets.Get(p.view, key)
		if b == nil {
			continue
		}
		observe := func(basis, text, amount string, reached int) {
			for _, threshold := range b.Thresholds() {
				if threshold <= reached {
					state := map[bool]analysis.State{true: analysis.Active, false: analysis.Unchanged}[threshold == reached]
					o := out.add(state, api.KindBudget, key, "%s %d%% of budget %s: %s of %s %s", text, threshold, key,
						cost.Round(amount), cost.Round(s.Month), s.Currency)
					o.Labels["basis"], o.Labels["percent"] = basis, strconv.Itoa(threshold)
				}
			}
		}
		observe("forecast", "the forecast for this month has reached", s.Forecast, s.Reached)
		observe("spent", "this month's cost has reached", s.Spent, s.SpentReached)
	}
}
