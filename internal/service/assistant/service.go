package assistant

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/assistant/chat"
	"github.com/debvisor/debvisor/internal/service/diagnosis"
	"github.com/debvisor/debvisor/internal/service/runbook"
)

// Model is the backend that reaches the language model.
type Model interface {
	// AskModel sends at most one request, and blocks for up to the timeout of the settings.
	AskModel(ctx context.Context, settings api.Assistant, prompt chat.Prompt) (*chat.Answer, error)
}

// Service returns the assistant's part of the API.
func Service() service.Service {
	return service.Service{
		Admit:     map[string]service.Admit{api.KindMonitoringConfig: admit},
		PlanNotes: planNotes,
		Routes: []service.Route{service.Handle(service.Route{
			Method: http.MethodPost, Path: "/v1/diagnose/{kind}/{name}/model",
			Right:   authz.Right{Verb: authz.Read, Kind: api.KindVM, Scope: authz.ScopeTenant}, // the path's kind replaces it
			Summary: "Ask the language model about an object or an alert",
			Description: "Also needs the permission to create proposals, and is recorded in the audit log. Suggested steps become a " +
				"proposal that waits for approval. If the model fails, the response still has the facts, and the reason is in model.error.",
			Body: api.ModelRequest{}, Answer: api.Diagnosis{}}, serveModel)},
	}
}

type modelInput struct {
	Kind   string `path:"kind" maxLength:"32" doc:"kind of the object, e.g. vm or alert"`
	Name   string `path:"name" maxLength:"200" doc:"name of the object"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the object; default: default"`
}

func serveModel(r service.Request, in *modelInput) error {
	if err := r.Require(api.RequiredPermission{Verb: string(authz.Create), Kind: api.KindProposal}); err != nil {
		return err
	}
	var request api.ModelRequest
	if err := r.Decode(&request); err != nil {
		return err
	}
	kind, _ := api.LookupKind(in.Kind) // the API has checked it
	view := r.ReadAvailable()
	d, err := diagnosis.Diagnose(r, view, kind.Name, kind.Key(r.Tenant(), in.Name))
	if err != nil {
		return err
	}
	d.Model = &api.ModelAnswer{}
	if err := consult(r, view, d, request); err != nil {
		d.Model.Error = chat.OneLine(err.Error())
	}
	return r.Answer(d)
}

// consult fills d.Model.
func consult(r service.Request, view *fsm.View, d *api.Diagnosis, request api.ModelRequest) error {
	settings := fsm.Monitoring(view).Assistant
	if settings == nil {
		return api.Errorf(api.CodeNotFound, "no language model is configured").
			Do("an admin can add one[[: %s]]", cmdline.New("system config --assistant-url URL --assistant-model NAME"))
	}
	d.Model.Model = settings.Model
	var vm *api.VM
	if d.Kind == api.KindVM && r.Sees(api.KindVM, d.Key) {
		vm = withDiskSizes(view, *fsm.VMs.Get(view, d.Key))
	}
	prompt := chat.NewPrompt(d, vm)
	if request.ShowPrompt {
		d.Model.Prompt = string(prompt.Body(settings.Model))
		if r.Sees(api.KindMonitoringConfig, api.ConfigName) {
			d.Model.URL = chat.Endpoint(settings.URL)
		}
		return nil
	}
	model, ok := service.Backend[Model](r)
	if !ok {
		return api.Errorf(api.CodeUnavailable, "this server cannot call a language model")
	}
	r.Audit(fmt.Sprintf("asked the language model %s about %s %s (facts: %d)", settings.Model, d.Kind, d.Key, len(prompt.Facts)))
	answer, err := model.AskModel(r.Context(), *settings, prompt)
	if err != nil {
		return err
	}
	return accept(r, view, d, answer)
}

func withDiskSizes(view *fsm.View, vm api.VM) *api.VM {
	vm.Disks = slices.Clone(vm.Disks)
	for i, disk := range vm.Disks {
		vm.Disks[i].SizeBytes = runbook.DiskSize(view, vm.Tenant, disk)
	}
	return &vm
}

// accept plans the steps on the state that the model was told about, so that Apply refuses them if the object has changed since.
func accept(r service.Request, view *fsm.View, d *api.Diagnosis, answer *chat.Answer) error {
	accepted := &api.ModelAnswer{Model: d.Model.Model, Summary: answer.Summary, Cites: answer.Cites, Steps: answer.Steps}
	if len(answer.Steps) == 0 {
		d.Model = accepted
		return nil
	}
	if d.Stale {
		accepted.Steps = nil
		d.Model = accepted
		return api.Errorf(api.CodeUnavailable, "its steps were omitted, because nothing can be planned without a leader")
	}
	suggestion := runbook.Suggestion{Model: accepted.Model, Summary: answer.Summary, Cites: answer.Cites, Steps: answer.Steps}
	entry, err := runbook.Suggest(r, view, d, suggestion)
	if err != nil {
		return chat.Discarded(err)
	}
	d.Model = accepted
	out, err := r.Commit(entry)
	if err != nil {
		return fmt.Errorf("cannot store the steps as a proposal: %w", err)
	}
	d.Model.Proposal = out.Key
	d.Proposal = out.Key
	return nil
}
