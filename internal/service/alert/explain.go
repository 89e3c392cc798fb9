package alert

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/cluster/analysis"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// backtestsMax is the number of rules that one plan tries on the history.
const backtestsMax = 10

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
	return noteRules(caller, plan)
}

func warn(plan *service.Plan, kind, name string, problems ...string) {
	for _, problem := range problems {
		plan.Notes = append(plan.Notes, api.PlanWarning+kind+" "+name+": "+problem)
	}
}

// noteRules tells how often the rules of a plan would have fired.
func noteRules(caller service.Caller, plan *service.Plan) error {
	metrics, ok := service.Backend[series.Querier](caller)
	if !ok {
		return nil
	}
	analyzer := analysis.Analyzer{Metrics: metrics, Visible: caller.VisibleSeries(), View: plan.After, Now: caller.Now()}
	tried := 0
	for _, c := range plan.Changes {
		rule := fsm.AlertRules.Get(plan.After, c.Key)
		if c.Kind != api.KindAlertRule || rule == nil || tried == backtestsMax {
			continue
		}
		tried++
		switch past, err := analyzer.Backtest(caller.Context(), rule); {
		case past == nil:
		case err != nil:
			plan.Notes = append(plan.Notes, fmt.Sprintf("alert_rule %s could not be tested against the metric history: %v", c.Key, err))
		case past.Series == 0 && rule.Metric != "":
			plan.Notes = append(plan.Notes, fmt.Sprintf("alert_rule %s: no matching history of %s in the last week; see: debvisor metric list",
				c.Key, rule.Metric))
		default:
			plan.Notes = append(plan.Notes, fmt.Sprintf("alert_rule %s would have fired %d alerts on %d series in the last week",
				c.Key, past.Fired, past.Subjects))
		}
	}
	return nil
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
