package app

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/client/setplan"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/secret"
)

// newPlanner reads a request. An empty action stands for the one in its body.
func newPlanner(r service.Request, action string) (*planner, error) {
	view, err := r.Read()
	if err != nil {
		return nil, err
	}
	p := &planner{offers: offers{view, r.Tenant(), r.Now()}, caller: r}
	if err := r.Decode(&p.request); err != nil {
		return nil, err
	}
	if action != "" && cmp.Or(p.request.Action, action) != action {
		return nil, api.Invalid("action", "differs from the path").Allow("%s, or omit it", action)
	}
	p.request.Action = cmp.Or(action, p.request.Action)
	return p, nil
}

func operation(entry fsm.Entry) fsm.Operation { return fsm.Operation{Op: entry.Op, Body: entry.Body} }

// entry returns the whole change, if the caller may make it. While VMs must still shut down, it can only be planned.
func (p *planner) entry(r service.Request) (fsm.Entry, error) {
	apply, err := setplan.Operations(p.differences, false)
	if err != nil {
		return fsm.Entry{}, err
	}
	many, err := r.AdmitApply(apply)
	if err != nil {
		return fsm.Entry{}, err
	}
	record := fsm.SaveApp.Entry(p.next)
	if p.request.Action == api.AppActionRemove {
		record = fsm.RemoveApp.Entry(fsm.Deletion{Tenant: p.tenant, Name: p.next.Name, Modified: p.next.Modified})
	}
	many.Operations = append(many.Operations, operation(record))
	if len(p.stop) > 0 {
		many.Operations = slices.Insert(many.Operations, 0, operation(fsm.BeginAppUpgrade.Entry(stepOf(p.installed))))
	}
	for _, vm := range p.stop {
		if err := r.Require(api.RequiredPermission{Verb: string(authz.Stop), Kind: api.KindVM, Tenant: p.tenant, Name: vm.Name}); err != nil {
			return fsm.Entry{}, err
		}
	}
	return fsm.ApplyMany.Entry(many), nil
}

func stepOf(app *api.App) fsm.AppUpgradeStep {
	return fsm.AppUpgradeStep{Tenant: app.Tenant, Name: app.Name, Modified: app.Modified}
}

func (p *planner) unchanged() bool {
	return p.request.Action == api.AppActionUpgrade && p.digest() == digestOf(p.installed, nil) && p.installed.Upgrade == nil &&
		problemOf(p.view, p.installed) == "" && !slices.ContainsFunc(p.differences, func(d spec.Difference) bool { return d.Action != spec.None })
}

func (p *planner) clusterPlan(r service.Request, entry fsm.Entry) (*api.Plan, error) {
	plan, err := r.PlanOf(entry)
	if err != nil {
		return nil, err
	}
	plannote.Add(plan, p.notes...)
	plan.Effects = slices.DeleteFunc(plan.Effects, func(e api.PlannedEffect) bool {
		return slices.ContainsFunc(p.stop, func(vm *api.VM) bool { return e.VM == api.Key(vm.Tenant, vm.Name) })
	})
	return plan, nil
}

func preview(r service.Request, in *namedInput) error {
	p, err := newPlanner(r, "")
	if err != nil {
		return err
	}
	if err := p.plan(in.Name); err != nil {
		return err
	}
	entry, err := p.entry(r)
	if err != nil {
		return err
	}
	out := api.AppPreview{Catalog: p.next.Catalog, App: p.next.App, Version: p.next.Version, From: p.installed.Version, Digest: p.digest(),
		Images: p.images, Outputs: p.next.Outputs, Unchanged: p.unchanged(), Plan: api.Plan{Changes: []api.Change{}}}
	if p.request.Action != api.AppActionInstall && !r.Decide(authz.Update, api.KindApp, &p.installed.Meta).Allowed {
		out.Outputs, out.Digest = nil, "" // both are derived from the stored variables
	}
	plannote.Add(&out.Plan, p.notes...)
	if refusal := p.awaited(); refusal != nil {
		out.Blocked = refusal.Message
	}
	plan, err := p.clusterPlan(r, entry)
	switch {
	case err == nil:
		out.Plan = *plan
	case api.AsError(err).Field == api.FieldImageScan:
		out.Blocked = api.AsError(err).Message
	case p.waiting == "":
		return err
	}
	out.Waiting = p.waiting
	shown, err := setplan.Complete(p.differences, &out.Plan)
	if err != nil {
		return err
	}
	out.Diff = spec.RenderDiff(shown, false)
	return r.Answer(out)
}

func change(action string) func(service.Request, *changeInput) error {
	return func(r service.Request, in *changeInput) error {
		p, err := newPlanner(r, action)
		if err != nil {
			return err
		}
		installed := fsm.Apps.Get(p.view, api.Key(p.tenant, in.Name))
		if action == api.AppActionInstall && !in.Plan && installed != nil && p.request.Digest == digestOf(installed, nil) {
			return r.Answer(api.Applied{Index: installed.Modified}) // a retry
		}
		if err := p.plan(in.Name); err != nil {
			return err
		}
		entry, err := p.entry(r)
		if err != nil {
			return err
		}
		plan, err := p.clusterPlan(r, entry)
		if err != nil {
			return err
		}
		if in.Plan {
			return r.Answer(plan)
		}
		if err := service.RefuseLosses(plan.NoteDetails); err != nil && !in.AcceptDataLoss && p.installed.Upgrade == nil {
			return err // an upgrade may only begin now, and apply the entry later
		}
		return p.commit(r, entry)
	}
}

func (p *planner) commit(r service.Request, entry fsm.Entry) error {
	key := api.Key(p.tenant, p.next.Name)
	pending := p.installed.Upgrade
	switch {
	case p.unchanged():
		return r.Answer(api.Applied{Index: p.installed.Modified})
	case p.request.Digest != "" && p.request.Digest != p.digest():
		return api.Errorf(api.CodeConflict, "its plan has changed since it was confirmed").On(api.KindApp, key).Do("run the command again")
	case pending != nil && p.request.Action == api.AppActionUpgrade && pending.Request.Digest != p.digest():
		return api.Errorf(api.CodeConflict, "is already being upgraded").On(api.KindApp, key).Do("wait until the upgrade has ended")
	case p.waiting != "":
		return api.Errorf(api.CodeConflict, "%s", p.waiting).Do("try again when it has stopped")
	case p.awaited() != nil:
		return p.awaited()
	case len(p.stop) > 0 && pending != nil:
		return r.Answer(api.Applied{Index: p.installed.Modified})
	case len(p.stop) > 0 && r.Peer() != nil:
		return api.Errorf(api.CodeConflict, "an upgrade through another region needs stopped VMs").Do("shut them down, or sign in to that region")
	case len(p.stop) > 0:
		if err := p.checkSecrets(); err != nil {
			return err
		}
		entry = p.beginning()
	}
	return r.Change(service.WriteOptions{}, entry, func(out fsm.Outcome) error {
		changed := slices.DeleteFunc(p.differences, func(d spec.Difference) bool { return d.Action == spec.None })
		return r.Answer(api.Applied{Index: out.Index, Changed: len(changed)})
	})
}

// checkSecrets refuses to shut down VMs that could not start with their new definitions.
func (p *planner) checkSecrets() error {
	backend, ok := service.Backend[secret.Backend](p.caller)
	if !ok {
		return nil
	}
	vms := map[string]*api.VM{}
	for _, d := range p.differences {
		if vm, ok := d.After.(*api.VM); ok {
			vms[vm.Name] = vm
		}
	}
	for _, vm := range p.stop {
		next := *cmp.Or(vms[vm.Name], vm)
		next.ID = "" // with a new boot disk, it has its first boot again
		if err := secret.CheckVM(p.caller.Context(), backend, p.view, &next); err != nil {
			return err
		}
	}
	return nil
}

// beginning is the entry that shuts the VMs down, and stores the request for the leader.
func (p *planner) beginning() fsm.Entry {
	step := stepOf(p.installed)
	step.Upgrade = &api.AppUpgrade{Request: p.request, RunAs: p.caller.RunAs(), Stopped: []string{}}
	step.Upgrade.Request.Version = p.next.Version
	step.Upgrade.Request.Digest = p.digest()
	for _, vm := range p.stop {
		if vm.On() {
			step.Upgrade.Stopped = append(step.Upgrade.Stopped, vm.ID)
		}
	}
	return fsm.BeginAppUpgrade.Entry(step)
}
