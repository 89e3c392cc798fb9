package alert

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes warns of silences and rules that cannot work.
func planNotes(caller service.Caller, plan *service.Plan) error {
	for _, c := range plan.Changes {
		if s := fsm.Silences.Get(plan.After, c.Key); c.Kind == api.KindSilence && s != nil {
			warn(plan, c.Kind, c.Key, silenceProblems(plan.After, s)...)
		}
	}
	noteRules(caller, plan)
	return nil
}

func warn(plan *service.Plan, kind, name string, problems ...string) {
	for _, problem := range problems {
		plan.Add(plannote.Warning("alert_ineffective", "%s %s: %s", kind, name, problem).On(kind, name))
	}
}

// presentAlert says why an alert fires, and who was told.
func presentAlert(s *service.Story, name string) string {
	a := fsm.Alerts.Get(s.View, name)
	text := fmt.Sprintf("alert %s of rule %s is %s: %s", name, a.Rule, a.State, a.Summary)
	text += conditionText(s, a)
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

// conditionText says what has become of the condition of a firing alert, whose summary is from its start.
func conditionText(s *service.Story, a *api.Alert) string {
	if a.State != api.AlertFiring || a.Labels["event"] == "" || a.Kind == "" {
		return ""
	}
	for _, c := range s.Caller.Services().ConditionsOf(s.Caller.Evidence(s.Caller.Context(), s.View), a.Kind, a.Object) {
		if c.Code != a.Labels["event"] || !api.MatchLabels(a.Labels, c.Labels) || !c.VisibleTo(s.Caller) || c.Reason == a.Summary {
			continue
		}
		if c.State == api.ConditionOK {
			return "; its condition is ok again, so it resolves soon, or after 15 minutes if it has flapped"
		}
		return "; now " + c.State + ": " + c.Reason
	}
	return ""
}
