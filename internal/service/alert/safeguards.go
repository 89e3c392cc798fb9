package alert

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// delivery says that the alerts of a rule reach a receiver or a rotation, if they also satisfy the further matchers.
type delivery struct {
	rule, further string
	to            service.Ref
}

// safeguards has one protection for each delivery, whichever route provides it.
func safeguards(s *service.Survey) {
	longSilences(s)
	if !s.Changed[api.KindAlertRoute] && !s.Changed[api.KindAlertRule] {
		return
	}
	all, _ := deliveries(s.View)
	var remaining map[delivery]bool
	for _, d := range all {
		target := fsm.ObjectOf(s.View, d.to.Kind, d.to.Key)
		if target == nil {
			continue
		}
		s.Add(service.Safeguard{Type: api.RiskAlertRoute, Kind: d.to.Kind, Object: target.Head(), Part: d.rule + d.further, Item: d.rule,
			Loss: func(after *fsm.View) string {
				if remaining == nil {
					_, remaining = deliveries(after)
				}
				if remaining[delivery{rule: d.rule, to: d.to}] { // the route was widened
					return ""
				}
				rules := service.Items
				if !s.Reader.Sees(api.KindAlertRule, d.rule) {
					rules = "some rules"
				}
				return d.to.Kind + " " + d.to.Key + " stops getting some or all alerts of " + rules
			}})
	}
}

// longSilences reports a new or extended silence that outlasts any maintenance.
func longSilences(s *service.Survey) {
	const usualMax = 31 * 24 * time.Hour
	if s.View != s.Plan.Before || !s.Changed[api.KindSilence] {
		return
	}
	for is := range fsm.Silences.All(s.Plan.After) {
		was := fsm.Silences.Get(s.View, is.Name)
		left := min(is.End.Sub(is.Start), is.End.Sub(s.Reader.Now()))
		if left > usualMax && (was == nil || is.End.After(was.End)) {
			s.Weaken(api.RiskAlertRoute, api.KindSilence, &is.Meta,
				"nobody is notified of its alerts for "+api.TimeSpan(left.Round(24*time.Hour)))
		}
	}
}

func deliveries(view *fsm.View) (all []delivery, set map[delivery]bool) {
	set = map[delivery]bool{}
	rules := fsm.AllAlertRules(view)
	for route := range fsm.AlertRoutes.All(view) {
		matchers := api.AlertMatchers(route.Match, route.Matchers)
		for _, rule := range rules {
			further, matches := furtherMatchers(rule, matchers)
			if rule.Disabled || !matches {
				continue
			}
			for _, to := range targetsOf(route) {
				if d := (delivery{rule.Name, further, to}); !set[d] {
					set[d] = true
					all = append(all, d)
				}
			}
		}
	}
	return all, set
}

// furtherMatchers decides the matchers on the labels that a rule sets, and returns the others as a key.
func furtherMatchers(rule *api.AlertRule, matchers []api.AlertMatcher) (further string, matches bool) {
	labels := map[string]string{}
	maps.Copy(labels, rule.Labels)
	maps.Copy(labels, map[string]string{"rule": rule.Name, "severity": rule.Level(), "event": rule.Event})
	var undecided []string
	for _, m := range matchers {
		value, known := labels[m.Label]
		if !known {
			undecided = append(undecided, "\n"+m.Text)
		} else if !m.Accepts(value) {
			return "", false
		}
	}
	slices.Sort(undecided)
	return strings.Join(undecided, ""), true
}

func targetsOf(route *api.AlertRoute) (targets []service.Ref) {
	for _, step := range route.Steps() {
		for _, name := range step.To {
			targets = append(targets, service.Ref{Kind: api.KindReceiver, Key: name})
		}
		if step.Rotation != "" {
			targets = append(targets, service.Ref{Kind: api.KindRotation, Key: step.Rotation})
		}
	}
	return targets
}
