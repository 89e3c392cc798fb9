package alert

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// MatcherProblems says which matchers of a route or silence cannot do what they seem to. It does not depend on which VMs, nodes,
// pools and tenants exist, so it reveals none.
func MatcherProblems(view *fsm.View, matchers []api.AlertMatcher) (problems []string) {
	rules := fsm.AllAlertRules(view)
	for _, m := range matchers {
		if problem := matcherProblem(rules, m); problem != "" {
			problems = append(problems, m.Text+": "+problem)
		}
	}
	if len(problems) > 0 {
		return problems
	}
	for _, m := range matchers {
		values, _ := knownValues(rules, m.Label)
		if !m.Negative && len(m.Values) > 0 {
			values = m.Values
		} else if m.Label == "event" { // alerts about metrics have none
			continue
		}
		if len(values) > 0 && !slices.ContainsFunc(values, func(v string) bool { return accept(matchers, m.Label, v) }) {
			return []string{"no value of " + m.Label + " meets all matchers; for alternatives, write: key in (a, b)"}
		}
	}
	namesRules := slices.ContainsFunc(matchers, func(m api.AlertMatcher) bool { return m.Label == "rule" || m.Label == "event" })
	if namesRules && !slices.ContainsFunc(rules, func(r *api.AlertRule) bool {
		return !r.Disabled && accept(matchers, "rule", r.Name) && accept(matchers, "event", r.Event) &&
			accept(matchers, "severity", r.Level())
	}) {
		return []string{"it never matches, because no enabled rule has that name, event and severity; see: debvisor alert rule list"}
	}
	return nil
}

// accept reports whether all matchers of a label accept a value.
func accept(matchers []api.AlertMatcher, label, value string) bool {
	return !slices.ContainsFunc(matchers, func(m api.AlertMatcher) bool { return m.Label == label && !m.Accepts(value) })
}

func matcherProblem(rules []*api.AlertRule, m api.AlertMatcher) string {
	if m.Label == "alertname" {
		return "the label with the name of the rule is called rule"
	}
	known, advice := knownValues(rules, m.Label)
	namesObject := slices.Contains([]string{api.KindTenant, api.KindVM, api.KindNode, api.KindPool}, m.Label)
	for _, value := range m.Values {
		switch {
		case value == "": // service.EmptySelectors reports it
		case known != nil && !slices.Contains(known, value):
			return fmt.Sprintf("no alert has the %s %q; %s", m.Label, value, advice)
		case namesObject && api.CheckName(m.Label, value) != nil:
			return fmt.Sprintf("no %s can have the name %q; use one name in lower case, a list or a regular expression", m.Label, value)
		}
	}
	if len(m.Values) == 0 && known != nil && !slices.ContainsFunc(known, func(v string) bool { return m.Accepts(v) != m.Negative }) {
		return fmt.Sprintf("the regular expression matches no %s as a whole; %s", m.Label, advice)
	}
	return ""
}

// knownValues lists all values that a label can have; nil: any.
func knownValues(rules []*api.AlertRule, label string) (values []string, advice string) {
	switch label {
	case "severity":
		return []string{api.SeverityInfo, api.SeverityWarning, api.SeverityCritical}, "use info, warning or critical"
	case "rule":
		for _, r := range rules {
			values = append(values, r.Name)
		}
	case "event":
		for _, r := range api.BuiltinAlertRules() {
			values = append(values, r.Event)
		}
		for _, r := range rules {
			values = append(values, r.Event)
		}
	}
	return values, "see: debvisor alert rule list"
}

func silenceProblems(view *fsm.View, s *api.Silence) []string {
	problems := MatcherProblems(view, api.AlertMatchers(s.Match, s.Matchers))
	if len(s.Match) == 0 && api.MatchAlert(nil, nil, s.Matchers) {
		problems = append(problems, "it requires no label, so it mutes every alert that its matchers do not exclude")
	}
	return problems
}
