package risk

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API. It has to run before other services remove their bookkeeping rows from a plan.
func Service() service.Service { return service.Service{PlanNotes: planNotes} }

// comparison collects the risks of one plan.
type comparison struct {
	reader service.Caller
	plan   *service.Plan
	after  *fsm.View // once the plan's task has run
	scope  scope

	risks     []api.Risk
	explained map[conditionID]int // the position of the risk that a condition would repeat
}

func planNotes(reader service.Caller, plan *service.Plan) error {
	if len(plan.Changes) == 0 {
		return nil
	}
	c := &comparison{reader: reader, plan: plan, after: outcome(plan), scope: scopeOf(plan), explained: map[conditionID]int{}}
	c.compareSafeguards()
	c.compareConditions()
	plan.Risks = c.risks[:min(len(c.risks), api.RisksMax)]
	var warnings []string
	for _, r := range plan.Risks {
		warnings = append(warnings, api.PlanWarning+r.Text)
	}
	if more := len(c.risks) - len(plan.Risks); more > 0 {
		warnings = append(warnings, fmt.Sprintf("%s%d more risks are not listed", api.PlanWarning, more))
	}
	plan.Notes = slices.Concat(warnings, plan.Notes)
	return nil
}

// outcome is the state after a plan. For a task that changes settings as it runs, it is the state after that task.
func outcome(plan *service.Plan) *fsm.View {
	for _, change := range plan.Changes {
		if change.Kind != api.KindTask || len(change.Before) > 0 || len(change.After) == 0 {
			continue
		}
		if view := plan.Foresee(fsm.Tasks.Get(plan.After, change.Key)); view != nil {
			return view
		}
	}
	return plan.After
}
