package runbook

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/alert"
	"github.com/debvisor/debvisor/internal/service/runbook/builtin"
)

// problems lists the parts of a runbook that cannot work. Each is allowed, because the rule or job may be created later.
func problems(view *fsm.View, book *api.Runbook) []string {
	found := alert.MatcherProblems(view, api.AlertMatchers(book.Match, book.Matchers))
	for _, step := range book.Steps {
		if step.Job != "" && !jobExists(view, step.Job) {
			found = append(found, fmt.Sprintf("step %s runs job %s, which does not exist", step.Name, step.Job))
		}
	}
	return found
}

func jobExists(view *fsm.View, name string) bool {
	for tenant := range fsm.Tenants.All(view) {
		if fsm.Jobs.Get(view, api.Key(tenant.Name, name)) != nil {
			return true
		}
	}
	return fsm.Jobs.Get(view, name) != nil
}

func judge(r *service.Report) {
	for book := range fsm.Runbooks.All(r.View) {
		if book.Disabled {
			continue
		}
		c := r.Check(&book.Meta, api.EventRunbookFailing)
		if reason := fsm.RunbookSuspension(r.View, book); reason != "" {
			c.Fail("%s, so it needs approval until it is saved again or an approved run is verified", reason)
			c.Manually("Find out why its proposals failed, then correct the runbook and save it.")
		} else if found := problems(r.View, book); len(found) > 0 {
			c.See("runbook show %s", book.Name).Fail("runbook %s: %s", book.Name, found[0])
			c.Manually("Correct the runbook, or create the rule or job that it names.")
		} else {
			c.OK("runbook %s is ready", book.Name)
		}
	}
}

// suspension says why an automatic runbook needs approval for all objects; empty: it does not.
func suspension(c service.Caller, view *fsm.View, book *api.Runbook) string {
	if owner := service.OwnerOf(c, view, api.KindRunbook, book); book.Automatic() && owner != nil && owner.Problem != nil {
		return api.AsError(owner.Problem).Message
	}
	return fsm.RunbookSuspension(view, book)
}

func planNotes(c service.Caller, plan *service.Plan) error {
	for _, change := range plan.Changes {
		if change.Kind == api.KindRunbook {
			plan.Add(runbookNotes(c, plan.After, change.Key)...)
		}
	}
	return nil
}

func runbookNotes(c service.Caller, view *fsm.View, name string) (notes []api.Note) {
	book := fsm.Runbooks.Get(view, name)
	if book == nil || book.Disabled {
		return nil
	}
	for _, problem := range problems(view, book) {
		notes = append(notes, plannote.Warning("runbook", "runbook %s: %s", name, problem).On(api.KindRunbook, name))
	}
	rule := fsm.AlertRules.Get(view, book.Match["rule"])
	if rule != nil && rule.Metric != "" && !series.BuiltIn(rule.Metric) && len(book.Steps) > 0 {
		notes = append(notes, plannote.Warning("runbook",
			"runbook %s: an alert about a tenant's custom metric has no object, so it starts no step", name).On(api.KindRunbook, name))
	}
	if !book.Automatic() {
		return notes
	}
	var objects []string
	for a := range fsm.Alerts.Ordered(view, "firing") {
		if builtin.For(view, a) == book && c.Sees(api.KindAlert, a.Name) && a.Object != "" {
			objects = append(objects, a.Kind+" "+a.Object)
		}
	}
	note := plannote.Info("runbook_automatic", "runbook %s will act without approval, with your permissions", name).On(api.KindRunbook, name)
	if len(objects) > 0 {
		note.Text += "; it matches firing alerts about " + service.FirstOf(objects)
	}
	return append(notes, note)
}

func presentBuiltIn(s *service.Story, name string) string {
	if book := builtin.Get(s.View, name); book == nil || book.Modified != 0 {
		return ""
	}
	return "the built-in " + presentRunbook(s, name)
}

func presentRunbook(s *service.Story, name string) string {
	book := builtin.Get(s.View, name)
	suspended := suspension(s.Caller, s.View, book)
	switch {
	case book.Disabled:
		return "runbook " + name + " is disabled"
	case len(book.Steps) == 0:
		return "runbook " + name + " only gives advice"
	case book.Automatic() && suspended == "":
		return "runbook " + name + " acts without approval" + firingText(s, book)
	}
	return "runbook " + name + " needs approval" + service.ReasonText(suspended) + firingText(s, book)
}

// firingText says what the runbook does about each firing alert that it matches.
func firingText(s *service.Story, book *api.Runbook) string {
	var alerts []string
	for a := range fsm.Alerts.Ordered(s.View, "firing") {
		a = builtin.Relabeled(s.View, a, fsm.ObjectOf(s.View, a.Kind, a.Object))
		if book.Answers(a) && s.Caller.Sees(api.KindAlert, a.Name) && (a.Object == "" || s.Caller.Sees(a.Kind, a.Object)) {
			alerts = append(alerts, a.Name+" ("+standing(s, book, a)+")")
		}
	}
	if len(alerts) == 0 {
		return "; it matches no firing alert"
	}
	return "; firing alerts: " + service.FirstOf(alerts)
}

func standing(s *service.Story, book *api.Runbook, a *api.Alert) string {
	about := subject{a.Kind, fsm.ObjectOf(s.View, a.Kind, a.Object), a}
	if about.object == nil {
		return "it has no object to act on"
	}
	if chosen := builtin.For(s.View, a); chosen != nil && chosen.Name != book.Name {
		return "runbook " + chosen.Name + " answers it"
	}
	return cmp.Or(holdReason(s.Caller, s.View, book, about, s.Caller.Now()),
		"no active proposal; see: debvisor runbook run "+book.Name+" alert/"+a.Name+" --plan")
}

func relatedProposals(s *service.Story, name string) error {
	newestFirst := func(a, b *api.Proposal) int { return cmp.Compare(b.Modified, a.Modified) }
	added := 0
	for _, p := range slices.SortedFunc(fsm.Proposals.All(s.View), newestFirst) {
		if p.Runbook == name && added < service.RecordsMax && s.Caller.Sees(api.KindProposal, p.Name) {
			s.Add(&api.Record{Index: p.Modified, Time: p.ModifiedAt}, "%s", presentProposal(s, p.Name))
			added++
		}
	}
	return nil
}

func presentProposal(s *service.Story, name string) string {
	p := fsm.Proposals.Get(s.View, name)
	state := "is " + p.State
	if p.State == api.ProposalFailed || p.State == api.ProposalExpired {
		state = "has " + p.State
	}
	reason := cmp.Or(p.Reason, waitReason(s.View, p))
	return fmt.Sprintf("proposal %s for %s %s %s%s", p.Name, p.Kind, p.Object, state, service.ReasonText(reason))
}

// waitReason names the queued work of the current step; empty if there is none.
func waitReason(view *fsm.View, p *api.Proposal) string {
	if p.State != api.ProposalRunning {
		return ""
	}
	step := p.Steps[p.CurrentStep()]
	if run := fsm.JobRuns.Get(view, step.Run); run != nil && run.State == api.RunPending {
		return "step " + step.Name + " waits for its job to start; see: debvisor job status " + run.Job + service.TenantFlag(run.Tenant)
	}
	if task := fsm.Tasks.Get(view, step.Task); task != nil && task.State == api.TaskPending {
		return "step " + step.Name + " waits for its task to start; see: debvisor why task/" + task.Name
	}
	return ""
}

func proposalChange(s *service.Story, r *api.Record, c *api.Change) {
	before, after := service.Sides[api.Proposal](c)
	if c.Action() != "update" {
		s.AddChange(r, c)
	}
	for i, step := range after.Steps {
		if i < len(before.Steps) && before.Steps[i].State != step.State {
			s.Add(r, "step %s (%s): %s%s", step.Name, step.Summary, step.State, service.ReasonText(step.Reason))
		}
	}
	switch {
	case after.State == before.State || after.State == "":
	case after.State == api.ProposalRunning && after.Automatic:
		s.Add(r, "started without approval, with the permissions of %s", after.RunAs.Principal)
	case after.State == api.ProposalRunning:
		s.Add(r, "approved %s%s", service.ByText(r), service.ReasonText(after.Comment))
	case after.EndedBy != "":
		s.Add(r, "%s %s%s", after.State, service.ByText(r), service.ReasonText(after.Reason))
	default:
		s.Add(r, "%s%s", after.State, service.ReasonText(after.Reason))
	}
}
