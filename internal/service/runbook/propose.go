package runbook

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/diagnosis"
	"github.com/debvisor/debvisor/internal/service/runbook/builtin"
)

// Suggestion is what a language model or an API client proposes.
type Suggestion struct {
	Model   string // empty for a client
	Summary string
	Cites   []int
	Steps   []api.RunbookStep
}

// Suggest checks and plans steps on a diagnosed object, and returns the entry that stores them for approval.
func Suggest(c service.Caller, view *fsm.View, d *api.Diagnosis, in Suggestion) (fsm.Entry, error) {
	if err := api.CheckSuggestedSteps(in.Steps); err != nil {
		return fsm.Entry{}, err
	}
	s, err := subjectOf(c, view, d.Kind, d.Key)
	if err != nil {
		return fsm.Entry{}, err
	}
	if a := fsm.Alerts.Get(view, d.Alert); a != nil && a.State == api.AlertFiring {
		s.alert = a
	}
	p := s.draft(view, nil)
	if in.Model != "" {
		p.Source = api.ProposedByModel
		p.Model = in.Model
	}
	if err := plan(c, view, s, p, in.Steps); err != nil {
		return fsm.Entry{}, err
	}
	evidence := evidenceOf(d.Facts, in.Cites)
	evidence.Summary = api.CleanText(in.Summary, api.TextLengthMax)
	return newEntry(c, p, evidence)
}

func newEntry(c service.Caller, p *api.Proposal, evidence api.ProposalEvidence) (fsm.Entry, error) {
	if decision := c.Decide(authz.Create, api.KindProposal, &p.Meta); !decision.Allowed && decision.Rule != "" { // a deny rule for its labels
		return fsm.Entry{}, api.Errorf(api.CodeForbidden, "you may not create a proposal for it: %s", decision.Reason).On(p.Kind, p.Object)
	}
	return fsm.CreateProposal.Entry(fsm.NewProposal{Proposal: *p, Evidence: evidence}), nil
}

// evidenceOf keeps as many facts as fit. It drops the least relevant first, and the cited ones last.
func evidenceOf(facts []api.DiagnosisFact, cites []int) api.ProposalEvidence {
	facts = slices.Clone(facts)
	for i, f := range facts {
		if f.Manual != "" { // cluster version 3 cannot store the field
			facts[i].Text += ". " + f.Manual
			facts[i].Manual = ""
		}
	}
	for i := len(facts) - 1; i >= 0 && len(encode(facts)) > api.EvidenceBytesMax; i-- {
		if !slices.Contains(cites, facts[i].Number) {
			facts = slices.Delete(facts, i, i+1)
		}
	}
	for len(encode(facts)) > api.EvidenceBytesMax {
		facts = facts[:len(facts)-1]
	}
	return api.ProposalEvidence{Facts: facts, Cites: cites}
}

func (s subject) diagnose(c service.Caller, view *fsm.View) (*api.Diagnosis, error) {
	if s.alert != nil {
		return diagnosis.OfAlert(c, view, s.alert.Name)
	}
	return diagnosis.Diagnose(c, view, s.kind, keyOf(s.object))
}

// subjectOf finds an object that the caller may read, or the object of such an alert.
func subjectOf(c service.Caller, view *fsm.View, kind, key string) (subject, error) {
	o := fsm.ObjectOf(view, kind, key)
	if o == nil || !c.Sees(kind, key) {
		return subject{}, api.Errorf(api.CodeNotFound, "does not exist").On(kind, key)
	}
	a, isAlert := o.(*api.Alert)
	switch {
	case !isAlert:
		return subject{kind: kind, object: o}, nil
	case a.State != api.AlertFiring:
		return subject{}, api.Errorf(api.CodeConflict, "has resolved").On(kind, key)
	case a.Kind == api.KindAlert || fsm.ObjectOf(view, a.Kind, a.Object) == nil:
		return subject{}, api.Errorf(api.CodeInvalid, "is not about an object that a step could act on").On(kind, key).
			Do("[[see: %s]]", cmdline.New("diagnose alert/%s", key))
	}
	s, err := subjectOf(c, view, a.Kind, a.Object)
	s.alert = a
	return s, err
}

func targetOf(c service.Caller, view *fsm.View, t api.ProposalTarget) (subject, error) {
	kind, known := api.LookupKind(t.Kind)
	if !known {
		return subject{}, api.Invalid("kind", "is %.64q", t.Kind).Allow("e.g. vm, node, job or alert")
	}
	if err := api.CheckName("name", t.Name); err != nil {
		return subject{}, err
	}
	return subjectOf(c, view, kind.Name, kind.Key(cmp.Or(t.Tenant, api.DefaultTenant), t.Name))
}

// runbookTarget is targetOf with the firing alert that the runbook matches. Without a target, there must be exactly one.
func runbookTarget(c service.Caller, view *fsm.View, book *api.Runbook, t api.ProposalTarget) (subject, error) {
	var alerts []*api.Alert
	for a := range fsm.Alerts.Ordered(view, "firing") {
		a = builtin.Relabeled(view, a, fsm.ObjectOf(view, a.Kind, a.Object))
		if api.MatchAlert(a.Labels, book.Match, book.Matchers) && c.Sees(api.KindAlert, a.Name) {
			alerts = append(alerts, a)
		}
	}
	if t.Kind == "" && t.Name == "" {
		if len(alerts) != 1 {
			return subject{}, api.Errorf(api.CodeInvalid, "matches %d firing alerts", len(alerts)).On(api.KindRunbook, book.Name).
				Do("name an object or an alert[[: %s]]", cmdline.New("runbook run %s KIND/NAME", book.Name))
		}
		return subjectOf(c, view, api.KindAlert, alerts[0].Name)
	}
	s, err := targetOf(c, view, t)
	if err != nil {
		return s, err
	}
	for _, a := range alerts {
		if s.alert == nil && a.Kind == s.kind && a.Object == keyOf(s.object) {
			s.alert = a
		}
	}
	return s, nil
}

// shown is a proposal without the address of its approver.
func shown(row *api.Proposal) api.Proposal {
	p := *row
	if p.RunAs != nil {
		p.RunAs = new(*p.RunAs)
		p.RunAs.Address = ""
	}
	return p
}

// detailOf adds the evidence that the caller may read, and plans with the caller's permissions. p may be a draft.
func detailOf(c service.Caller, view *fsm.View, p *api.Proposal, evidence *api.ProposalEvidence) *api.ProposalDetail {
	d := &api.ProposalDetail{Proposal: shown(p), Facts: []api.DiagnosisFact{}}
	if d.Reason == "" {
		d.Reason = waitReason(view, p)
	}
	for _, f := range evidence.Facts {
		if diagnosis.Visible(c, view, &f) {
			d.Facts = append(d.Facts, f)
		} else {
			d.HiddenFacts++
		}
	}
	if d.HiddenFacts == 0 {
		d.Summary = evidence.Summary
		d.Cites = evidence.Cites
	}
	if book := builtin.Get(view, p.Runbook); book != nil && c.Sees(api.KindRunbook, book.Name) {
		d.Advice = builtin.Advice(book, p.Kind, p.Object)
	}
	mayDecide := c.Decide(authz.Execute, api.KindProposal, &p.Meta).Allowed
	if p.State != api.ProposalPending && p.Name != "" {
		_, _, err := undoCall(view, p)
		d.CanUndo = mayDecide && err == nil
		return d
	}
	if reason := fsm.ProposalStale(view, p, c.Now()); reason != "" && p.Name != "" {
		d.Obstacle = reason
		return d
	}
	plans, obstacle := previewAll(c, view, p)
	d.Plans = plans
	if !mayDecide {
		d.Obstacle = `you lack the permission "execute" on the proposal`
	} else if obstacle != nil {
		d.Obstacle = obstacle.Error()
	}
	return d
}
