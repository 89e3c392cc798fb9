package runbook

import (
	"bytes"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// previewStep plans the step at a position. The preview is empty if an earlier step must start the VM first.
func previewStep(c service.Caller, p *api.Proposal, at int, o api.Object) (*service.Preview, error) {
	preview, err := previewSafely(c, stepCall(p, at, o))
	startsFirst := slices.ContainsFunc(p.Steps[:at], func(s api.ProposalStep) bool { return s.Verb == api.VerbStart })
	if step := &p.Steps[at]; err != nil && api.CodeOf(err) == api.CodeConflict && startsFirst && verbs[step.Verb].route != "" {
		need := api.RequiredPermission{Verb: string(verbs[step.Verb].permission), Kind: p.Kind, Tenant: o.Head().Tenant, Name: o.Head().Name}
		return &service.Preview{Denied: c.Require(need)}, nil
	}
	return preview, err
}

// previewSafely refuses a call that would delete a disk or replace one with an empty disk.
func previewSafely(c service.Caller, call service.Call) (*service.Preview, error) {
	preview, err := c.Preview(call)
	if err != nil {
		return nil, err
	}
	for _, change := range preview.Changes {
		if change.Kind == api.KindVolume && change.Action() != "update" {
			return nil, api.Errorf(api.CodeConflict, "it would %s volume %s, which no step may do", change.Action(), change.Key)
		}
	}
	return preview, nil
}

// previewAll plans the steps of a proposal that has not started. obstacle is the first reason why the caller could not run them.
func previewAll(c service.Caller, view *fsm.View, p *api.Proposal) (plans []api.StepPlan, obstacle error) {
	o := fsm.ProposalObject(view, p)
	for at, step := range p.Steps {
		var err error
		if o, err = applyChanges(p.Kind, o, step.Changes); err != nil {
			return plans, stepError(step.Name, err)
		}
		result := api.StepPlan{Step: step.Name}
		preview, err := previewStep(c, p, at, o)
		if err != nil {
			result.Error = api.AsError(err).Error()
		} else {
			result.Plan = &preview.Plan
			err = preview.Denied
		}
		if err != nil && obstacle == nil {
			obstacle = stepError(step.Name, err)
		}
		plans = append(plans, result)
	}
	return plans, obstacle
}

// undoCall restores the fields of a proposal in one request. The notes say what it leaves.
func undoCall(view *fsm.View, p *api.Proposal) (call service.Call, notes []string, err error) {
	if refusal := fsm.UndoObstacle(view, p); refusal != nil {
		return call, nil, refusal
	}
	current := fsm.ProposalObject(view, p)
	o := current
	var edited []string
	for _, step := range slices.Backward(p.Steps) {
		for _, c := range slices.Backward(step.Changes) {
			switch name := attributeName(p.Kind, c); {
			case step.Index == 0 || slices.Contains(edited, name):
			case c.Permanent:
				notes = append(notes, name+" cannot be undone")
			case !bytes.Equal(valueAt(o, c.Path), c.After):
				edited = append(edited, name)
				notes = append(notes, name+" was edited since, and keeps its value")
			default:
				if o, err = withValue(p.Kind, o, c.Path, c.Before); err != nil {
					return call, nil, err
				}
			}
		}
	}
	if o == current {
		return call, nil, api.Errorf(api.CodeConflict, "has nothing left to undo: %s", strings.Join(notes, "; ")).On(api.KindProposal, p.Name)
	}
	if node, ok := o.(*api.Node); ok && node.Maintenance != "" && !node.Unschedulable {
		return call, nil, api.Errorf(api.CodeConflict, "was put into maintenance since").On(api.KindNode, node.Name)
	}
	call = saveCall(p.Kind, o)
	call.RequestID = fsm.UndoRequestID(p, rand.Text())
	return call, notes, nil
}
