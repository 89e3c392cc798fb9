package service

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Ref identifies an object, which need not exist.
type Ref struct{ Kind, Key string }

// RefOf identifies an object of a kind.
func RefOf(kind string, m *api.Meta) Ref {
	if m.Tenant == "" {
		return Ref{kind, m.Name}
	}
	return Ref{kind, api.Key(m.Tenant, m.Name)}
}

// Parts declares what the objects of a kind consist of. Conditions, diagnoses, explanations and histories follow it.
// Every field may be zero.
type Parts struct {
	// Of lists the parts of an object.
	Of func(view *fsm.View, whole api.Object) []Ref
	// Code is the condition of the whole that is never better than the conditions of those parts.
	Code string
	// Log returns the rows whose audit records hold all changes of the parts, including deleted ones, and selects those changes.
	Log func(view *fsm.View, whole api.Object) (rows []Ref, isPart func(*api.Change) bool)
}

// Parts is the declaration of a kind; zero if it has no parts.
func (l List) Parts(kind string) Parts {
	for _, s := range l {
		if parts, ok := s.Parts[kind]; ok {
			return parts
		}
	}
	return Parts{}
}

// sumUp lowers the condition of each whole to that of its worst part. complete says that the report covers all kinds.
func (l List) sumUp(r *Report, complete bool) {
	known := partConditions{services: l, report: r, complete: complete, judged: map[Ref]bool{}, worst: map[Ref]*Condition{}}
	for _, s := range l {
		for kind, parts := range s.Parts {
			if parts.Code == "" {
				continue
			}
			for _, c := range r.conditions {
				if c.Kind == kind && c.Code == parts.Code && c.State == api.ConditionOK {
					c.inherit(known.worstOf(parts.Of(r.View, fsm.ObjectOf(r.View, kind, c.Key()))))
				}
			}
		}
	}
}

// partConditions finds the conditions of parts, and judges nothing twice.
type partConditions struct {
	services List
	report   *Report
	complete bool
	judged   map[Ref]bool // without a key: the whole kind
	worst    map[Ref]*Condition
}

// worstOf returns nil if all parts are ok.
func (p *partConditions) worstOf(parts []Ref) (worst *Condition) {
	for _, part := range parts {
		p.judge(part)
		worst = worse(worst, p.worst[part])
	}
	return worst
}

func (p *partConditions) judge(scope Ref) {
	if p.report.only == "" || scope.Kind != api.KindVM { // the judges of other kinds visit all objects anyway
		scope.Key = ""
	}
	if p.judged[scope] {
		return
	}
	p.judged[scope] = true
	conditions := p.report.conditions
	if !p.complete {
		conditions = p.services.ConditionsOf(p.report.Evidence, scope.Kind, scope.Key)
	}
	for _, c := range conditions {
		if c.Kind == scope.Kind && c.State != api.ConditionOK && !c.NotSetUp {
			part := Ref{c.Kind, c.Key()}
			p.worst[part] = worse(p.worst[part], c)
		}
	}
}

func worse(a, b *Condition) *Condition {
	if a == nil || b != nil && b.rank() < a.rank() {
		return b
	}
	return a
}

// inherit omits the part's reason, which a reader of the whole may not be allowed to see. Only the part alerts.
func (c *Condition) inherit(part *Condition) {
	if part == nil {
		return
	}
	name := strings.ReplaceAll(part.Kind, "_", " ") + " " + part.Name
	c.Superseded = true
	c.With("check", "parts") // without a label, it would keep an alert about the whole itself firing
	c.Because(part.Kind, part.Key()).See("diagnose %s/%s", c.Kind, c.Name)
	switch {
	case part.State == api.ConditionUnknown:
		c.Unknown("%s %s: a check of its %s has no result", c.Kind, c.Key(), name)
	case part.Reveals != "":
		c.Fail("%s %s: a check of its %s is failing", c.Kind, c.Key(), name)
	default:
		c.Fail("%s %s: its %s is failing with %s", c.Kind, c.Key(), name, part.Code)
	}
}
