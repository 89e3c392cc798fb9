package risk

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service { return service.Service{PlanNotes: planNotes, Routes: routes()} }

// comparison collects the risks of one plan.
type comparison struct {
	reader service.Caller
	plan   *service.Plan
	after  *fsm.View // once the plan's task has run
	scope  scope

	risks     []api.Risk
	repairs   map[int]api.Note    // the hint and the command of a risk, by its position
	explained map[conditionID]int // the position of the risk that a condition would repeat
}

func planNotes(reader service.Caller, plan *service.Plan) error {
	if len(plan.Changes) == 0 {
		return nil
	}
	c := compare(reader, plan, fsm.VMs.Len(plan.Before) <= smallClusterVMs)
	risks := c.risks
	plan.Risks = risks[:min(len(risks), api.RisksMax)]
	var warnings []api.Note
	for i, r := range plan.Risks {
		code := r.Condition
		if r.Weaker {
			code = r.Protection + "_weaker"
		} else if r.Protection != "" {
			code = r.Protection + "_lost"
		}
		note := plannote.Warning(code, "%s", r.Text).On(r.Kind, r.Key)
		note.Hint = c.repairs[i].Hint
		note.Command = c.repairs[i].Command
		warnings = append(warnings, note)
	}
	if more := len(risks) - len(plan.Risks); more > 0 {
		warnings = append(warnings, plannote.Warning("omitted", "%d more risks are not listed", more))
	}
	plannote.Set(plan.Plan, append(warnings, plan.NoteDetails...))
	return nil
}

// compare finds the risks of a plan. Unless whole is set, it judges only the part of the cluster that the plan can affect.
func compare(reader service.Caller, plan *service.Plan, whole bool) *comparison {
	c := &comparison{reader: reader, plan: plan, after: outcome(plan), scope: scopeOf(plan, whole), explained: map[conditionID]int{}}
	c.repairs = map[int]api.Note{}
	c.compareSafeguards()
	c.compareConditions()
	return c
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
