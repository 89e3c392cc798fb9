package runbook

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/runbook/builtin"
)

type namedInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the object"`
}

type changeInput struct {
	service.WriteOptions
	Name string `path:"name" maxLength:"63" doc:"name of the object"`
}

type createInput struct{ service.WriteOptions }

func routes() []service.Route {
	right := func(verb authz.Verb, kind string) authz.Right {
		return authz.Right{Verb: verb, Kind: kind, Scope: authz.ScopeCluster}
	}
	decision := func(name string, body any, summary, description string) service.Route {
		return service.Route{Method: http.MethodPost, Path: "/v1/proposals/{name}/" + name, Right: right(authz.Execute, api.KindProposal),
			Change: true, Body: body, Answer: api.Proposal{}, Summary: summary, Description: description}
	}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/runbook-status", Right: right(authz.List, api.KindRunbook),
			Answer: []api.RunbookStatus{}, Summary: "List the stored and the built-in runbooks"}, status),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/runbooks/{name}/preview", Right: right(authz.Plan, api.KindRunbook),
			Body: api.ProposalTarget{}, Answer: api.ProposalDetail{}, Summary: "Plan a runbook's steps for an object",
			Description: "Nothing is stored, so the proposal has no name and no state."}, previewRunbook),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/runbooks/{name}/run", Right: right(authz.Execute, api.KindRunbook),
			Change: true, Body: api.ProposalTarget{}, Answer: api.ProposalDetail{}, Summary: "Create a proposal from a runbook",
			Description: "The proposal waits for approval. If the same one is already pending, it is returned."}, run),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/proposals", Right: right(authz.Create, api.KindProposal),
			Change: true, Body: api.ProposalRequest{}, Answer: api.ProposalDetail{}, Summary: "Propose steps for an object",
			Description: "Needs the permissions read and plan on the object. Nothing runs until a person approves it."}, propose),
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/proposals/{name}/detail", Right: right(authz.Read, api.KindProposal),
			Answer: api.ProposalDetail{}, Summary: "Show a proposal with its evidence and plans"},
			func(r service.Request, in *namedInput) error { return answerDetail(r, in.Name) }),
		service.Handle(decision("approve", api.ProposalDecision{}, "Approve a proposal",
			"Its steps run with the caller's permissions. A proposal whose object, alert or runbook has changed is refused."), approve),
		service.Handle(decision("reject", api.ProposalDecision{}, "Reject a proposal, or stop one that is under way",
			"No further step starts, and nothing is undone."), reject),
		service.Handle(decision("undo", nil, "Undo the changes of a proposal", "Fields that were edited since keep their values."), undo),
	}
}

func status(r service.Request, _ *struct{}) error {
	view := r.ReadAvailable()
	items := []api.RunbookStatus{}
	for _, book := range builtin.All(view) {
		if r.Decide(authz.Read, api.KindRunbook, &book.Meta).Allowed {
			items = append(items, api.RunbookStatus{Runbook: *book, BuiltIn: book.Modified == 0, Suspended: suspension(r, view, book)})
		}
	}
	return r.Answer(items)
}

// planRunbook plans a runbook for the target in the request's body.
func planRunbook(r service.Request, view *fsm.View, name string) (*fsm.NewProposal, error) {
	var target api.ProposalTarget
	if err := r.Decode(&target); err != nil {
		return nil, err
	}
	book := builtin.Get(view, name)
	if book == nil || !r.Sees(api.KindRunbook, name) {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindRunbook, name).Do("[[see: %s]]", cmdline.New("runbook list"))
	}
	s, err := runbookTarget(r, view, book, target)
	if err != nil {
		return nil, err
	}
	p := s.draft(view, book)
	if err := plan(r, view, s, p, book.Steps); err != nil {
		return nil, err
	}
	d, err := s.diagnose(r, view)
	if err != nil {
		return nil, err
	}
	return &fsm.NewProposal{Proposal: *p, Evidence: evidenceOf(d.Facts, nil)}, nil
}

func previewRunbook(r service.Request, in *namedInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	draft, err := planRunbook(r, view, in.Name)
	if err != nil {
		return err
	}
	return r.Answer(detailOf(r, view, &draft.Proposal, &draft.Evidence))
}

func run(r service.Request, in *changeInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	draft, err := planRunbook(r, view, in.Name)
	if err != nil {
		return err
	}
	if len(draft.Proposal.Steps) == 0 || builtin.Get(view, in.Name).Disabled {
		return api.Errorf(api.CodeConflict, "is disabled, or has no steps").On(api.KindRunbook, in.Name)
	}
	same := fsm.ActiveProposal(view, draft.Proposal.ObjectID)
	pending := same != nil && same.Runbook == in.Name && same.State == api.ProposalPending
	if pending && fsm.ProposalStale(view, same, r.Now()) == "" && !in.Plan {
		return answerDetail(r, same.Name)
	}
	entry, err := newEntry(r, &draft.Proposal, draft.Evidence)
	if err != nil {
		return err
	}
	return r.Change(in.WriteOptions, entry, func(out fsm.Outcome) error { return answerDetail(r, out.Key) })
}

func propose(r service.Request, in *createInput) error {
	var body api.ProposalRequest
	if err := r.Decode(&body); err != nil {
		return err
	}
	if len(body.Summary) > api.TextLengthMax {
		return api.Invalid("summary", "has %d bytes", len(body.Summary)).Allow("at most %d", api.TextLengthMax)
	}
	view, err := r.Read()
	if err != nil {
		return err
	}
	s, err := targetOf(r, view, body.ProposalTarget)
	if err != nil {
		return err
	}
	d, err := s.diagnose(r, view)
	if err != nil {
		return err
	}
	entry, err := Suggest(r, view, d, Suggestion{Summary: body.Summary, Steps: body.Steps})
	if err != nil {
		return err
	}
	return r.Change(in.WriteOptions, entry, func(out fsm.Outcome) error { return answerDetail(r, out.Key) })
}

func load(r service.Request, name string) (*fsm.View, *api.Proposal, error) {
	view, err := r.Read()
	if err != nil {
		return nil, nil, err
	}
	p := fsm.Proposals.Get(view, name)
	if p == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindProposal, name).
			Do("[[see: %s]]", cmdline.New("proposal list"))
	}
	return view, p, nil
}

func answerDetail(r service.Request, name string) error {
	view, p, err := load(r, name)
	if err != nil {
		return err
	}
	return r.Answer(detailOf(r, view, p, fsm.ProposalEvidence.Get(view, name)))
}

func answerProposal(r service.Request, name string) error {
	_, p, err := load(r, name)
	if err != nil {
		return err
	}
	return r.Answer(shown(p))
}

func approve(r service.Request, in *changeInput) error {
	as := r.RunAs()
	verdict := fsm.ProposalVerdict{Name: in.Name, Address: as.Address, MFA: as.MFA}
	if err := r.Decode(&verdict.ProposalDecision); err != nil {
		return err
	}
	view, p, err := load(r, in.Name)
	if err != nil {
		return err
	}
	if p.State == api.ProposalPending && fsm.ProposalStale(view, p, r.Now()) == "" { // Apply refuses any other
		if _, obstacle := previewAll(r, view, p); obstacle != nil {
			return api.AsError(obstacle).On(api.KindProposal, p.Name)
		}
	}
	return r.Change(in.WriteOptions, fsm.ApproveProposal.Entry(verdict), func(fsm.Outcome) error { return answerProposal(r, in.Name) })
}

func reject(r service.Request, in *changeInput) error {
	verdict := fsm.ProposalVerdict{Name: in.Name}
	if err := r.Decode(&verdict.ProposalDecision); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, fsm.RejectProposal.Entry(verdict), func(fsm.Outcome) error { return answerProposal(r, in.Name) })
}

func undo(r service.Request, in *changeInput) error {
	view, p, err := load(r, in.Name)
	if err != nil {
		return err
	}
	call, notes, err := undoCall(view, p)
	if err != nil {
		return err
	}
	preview, err := previewSafely(r, call)
	if err != nil {
		return err
	}
	if in.Plan {
		for _, text := range notes {
			plannote.Add(&preview.Plan, plannote.Info("not_revertible", "%s", text).On(api.KindProposal, p.Name))
		}
		return r.Answer(preview.Plan)
	}
	if err := r.Send(call, nil); err != nil {
		return err
	}
	return answerProposal(r, in.Name)
}
