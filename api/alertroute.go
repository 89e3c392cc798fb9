package api

import (
	"fmt"
	"slices"
	"time"
)

// KindAlertRoute is the kind of AlertRoute.
const KindAlertRoute = "alert_route"

var alertRouteKind = describe[AlertRoute](alertingKind(KindAlertRoute, "alert_routes")).
	filtersBy("match", "matchers").selects("match").owned()

// Limits of routes.
const (
	RouteReceiversMax   = 8 // in one list
	RouteEscalationsMax = 4
	GroupWaitDefault    = 10 * time.Second
)

// AlertRoute sends matching alerts to receivers. An alert takes every route that matches it.
type AlertRoute struct {
	Meta
	Description string            `json:"description,omitzero"`
	Match       map[string]string `json:"match,omitzero" refers:"@matchers"` // labels of alerts; default: all alerts
	// alerts that agree in these labels share a message; default: rule
	GroupBy     []string          `json:"group_by,omitzero"`
	GroupWait   *time.Duration    `json:"group_wait_ns,omitzero"`              // time to collect a group; default 10s
	Repeat      time.Duration     `json:"repeat_ns,omitzero"`                  // send again until acknowledged; default: never
	To          []string          `json:"to,omitzero" refers:"receiver"`       // receivers
	Rotation    string            `json:"rotation,omitzero" refers:"rotation"` // also notifies whoever is on call
	Escalations []AlertEscalation `json:"escalations,omitzero" hcl:"escalate"`
	// Further conditions that must all hold: key!=value, key=~regexp, key!~regexp, key in (a, b) or key not in (a, b).
	Matchers []string `json:"matchers,omitzero" since:"3" refers:"@matchers"`
}

// AlertEscalation notifies further people of an alert that nobody has acknowledged.
type AlertEscalation struct {
	After    time.Duration `json:"after_ns"` // since the alert fired
	To       []string      `json:"to,omitzero" refers:"receiver"`
	Rotation string        `json:"rotation,omitzero" refers:"rotation"`
}

// Matches reports whether the route takes an alert with these labels.
func (r *AlertRoute) Matches(labels map[string]string) bool {
	return MatchAlert(labels, r.Match, r.Matchers)
}

// MatchesAll reports whether the route takes every alert of a severity.
func (r *AlertRoute) MatchesAll(severity string) bool {
	return !slices.ContainsFunc(AlertMatchers(r.Match, r.Matchers), func(m AlertMatcher) bool {
		return m.Label != "severity" || !m.Accepts(severity)
	})
}

// Steps are the route's own receivers, then its escalations.
func (r *AlertRoute) Steps() []AlertEscalation {
	return append([]AlertEscalation{{To: r.To, Rotation: r.Rotation}}, r.Escalations...)
}

// Wait is GroupWait, with its default.
func (r *AlertRoute) Wait() time.Duration {
	if r.GroupWait == nil {
		return GroupWaitDefault
	}
	return *r.GroupWait
}

// Validate implements Object.
func (r *AlertRoute) Validate() error {
	var p problems
	r.check(&p, false)
	checkDescription(&p, r.Description)
	checkLabels(&p, "match", r.Match)
	checkMatchers(&p, r.Matchers)
	groups := map[string]string{}
	for _, label := range r.GroupBy {
		groups[label] = ""
	}
	checkLabels(&p, "group_by", groups)
	checkSpan(&p, "group_wait_ns", r.Wait(), time.Second, time.Hour)
	checkSpan(&p, "repeat_ns", r.Repeat, time.Minute, AlertWaitMax)
	if len(r.Escalations) > RouteEscalationsMax {
		_ = p.add("escalations", "has %d entries", len(r.Escalations)).Allow("at most %d", RouteEscalationsMax)
		return p.err()
	}
	for i, step := range r.Steps() {
		at := ""
		if i > 0 {
			at = fmt.Sprintf("escalations[%d].", i-1)
			if checkSpan(&p, at+"after_ns", step.After, time.Second, AlertWaitMax); step.After == 0 {
				_ = p.add(at+"after_ns", "is missing").Allow(`e.g. "15m"`)
			}
		}
		if len(step.To) > RouteReceiversMax || len(step.To) == 0 && step.Rotation == "" {
			_ = p.add(at+"to", "has %d receivers", len(step.To)).Allow("1 to %d, or a rotation", RouteReceiversMax)
			continue
		}
		for n, name := range step.To {
			if p.addErr(CheckName(at+"to", name)); slices.Contains(step.To[:n], name) {
				_ = p.add(at+"to", "names a receiver twice")
			}
		}
		if step.Rotation != "" {
			p.addErr(CheckName(at+"rotation", step.Rotation))
		}
	}
	return p.err()
}
