package alert

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes warns of routes, silences and rules that cannot work.
func planNotes(caller service.Caller, plan *service.Plan) error {
	for _, c := range plan.Changes {
		if r := fsm.AlertRoutes.Get(plan.After, c.Key); c.Kind == api.KindAlertRoute && r != nil {
			warn(plan, c.Kind, c.Key, MatcherProblems(plan.After, api.AlertMatchers(r.Match, r.Matchers))...)
		}
		if s := fsm.Silences.Get(plan.After, c.Key); c.Kind == api.KindSilence && s != nil {
			warn(plan, c.Kind, c.Key, silenceProblems(plan.After, s)...)
		}
	}
	noteRules(caller, plan)
	return nil
}

func warn(plan *service.Plan, kind, name string, problems ...string) {
	for _, problem := range problems {
		plan.Notes = append(plan.Notes, api.PlanWarning+kind+" "+name+": "+problem)
	}
}

// presentAlert says why an alert fires, and who was told.
func presentAlert(s *service.Story, name string) string {
	a := fsm.Alerts.Get(s.View, name)
	text := fmt.Sprintf("alert %s of rule %s is %s: %s", name, a.Rule, a.State, a.Summary)
	if by := MutedBy(s.Caller, s.View, a, s.Caller.Now()); by != "" && a.State == api.AlertFiring {
		text += "; muted by " + by
	} else if len(a.Deliveries) == 0 {
		text += "; no message was delivered"
	}
	for _, d := range a.Deliveries {
		text += fmt.Sprintf("; sent to %s by route %s", d.Receiver, d.Route)
	}
	if a.AckedBy != "" {
		text += "; acknowledged by " + a.AckedBy
	}
	return text
}
