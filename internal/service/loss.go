package service

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// lossesShownMax is the number of losses that a refusal lists.
const lossesShownMax = 20

// LossRule finds data that a change permanently destroys although its request does not name it. See docs/adr/0082.
type LossRule struct {
	// Concerns reports whether an operation may lose data. It runs for every write, so it must be cheap. Only a request that some
	// rule concerns gets a dry run.
	Concerns func(view *fsm.View, o fsm.Operation) bool
	// Find returns a plannote.Loss for each loss. It may use only the rows, the states and the operations of the plan.
	Find func(c Caller, plan *Plan) []api.Note
}

// LossRules returns the rules that one of the operations concerns.
func (l List) LossRules(view *fsm.View, operations []fsm.Operation) (rules []LossRule) {
	for i := range l {
		for _, rule := range l[i].Losses {
			if slices.ContainsFunc(operations, func(o fsm.Operation) bool { return rule.Concerns(view, o) }) {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// FindLosses applies rules to a plan. A loss of something that the caller may not see still counts, without its name.
func FindLosses(c Caller, plan *Plan, rules []LossRule) (losses []api.Note) {
	sees := Filter(func(kind, key string) bool { return fsm.ObjectOf(plan.Before, kind, key) == nil || c.Sees(kind, key) })
	hidden := false
	for _, rule := range rules {
		for _, loss := range rule.Find(c, plan) {
			if sees.Hidden(loss.Objects...) != "" {
				hidden = true
				continue
			}
			losses = append(losses, loss)
		}
	}
	if hidden {
		losses = append(losses, plannote.Loss("data that you may not see is deleted permanently"))
	}
	return losses
}

// RefuseLosses is the answer to a request that does not accept the losses among these notes; nil if there are none.
func RefuseLosses(notes []api.Note) error {
	losses := slices.DeleteFunc(slices.Clone(notes), func(note api.Note) bool { return !plannote.IsLoss(note) })
	if len(losses) == 0 {
		return nil
	}
	refusal := api.Errorf(api.CodeConflict, "the change would destroy data permanently, and was not applied").
		Do("to accept that, repeat the request with the header %s: true", api.HeaderAcceptDataLoss).
		Unless(api.OptionAcceptDataLoss, "review the loss, and confirm it")
	for _, loss := range losses[:min(len(losses), lossesShownMax)] {
		refusal.Details = append(refusal.Details, api.Errorf(api.CodeConflict, "%s", loss.Text))
	}
	if more := len(losses) - lossesShownMax; more > 0 {
		refusal.Details = append(refusal.Details, api.Errorf(api.CodeLimit, "and %d more, which the plan lists", more))
	}
	return refusal
}

// BodyOf decodes the body of an admitted operation.
func BodyOf[T any](o fsm.Operation) *T {
	var body T
	_ = json.Unmarshal(o.Body, &body) // the API has encoded it
	return &body
}

// EditsVM reports whether an operation replaces the definition of a VM in a way that matters. A rename always counts, because
// it hides the former definition from the operations that follow it.
func EditsVM(view *fsm.View, o fsm.Operation, matters func(was, is *api.VM) bool) bool {
	var is *api.VM
	switch o.Op {
	case api.KindVM + ".put":
		is = BodyOf[api.VM](o)
	case fsm.RevertVM.Op():
		is = &BodyOf[fsm.VMRevert](o).VM
	default:
		return o.Op == fsm.RenameVM.Op()
	}
	was := fsm.VMs.Get(view, api.Key(is.Tenant, is.Name))
	return was != nil && matters(was, is)
}

// DropsDisk reports whether a submitted definition may take a volume from a VM.
func DropsDisk(was, is *api.VM) bool {
	return slices.ContainsFunc(was.Disks, func(old api.Disk) bool {
		return !slices.ContainsFunc(is.Disks, func(d api.Disk) bool {
			return d.Name == old.Name && (d.Volume == old.Volume || d.Volume == "" && old.Volume == was.Name+"-"+old.Name)
		})
	})
}

// EditedVMs yields the VMs that a plan changes and keeps, as they are before and after it.
func (plan *Plan) EditedVMs(yield func(was, is *api.VM) bool) {
	for _, c := range plan.Changes {
		was := fsm.VMs.Get(plan.Before, c.Key)
		if c.Kind != api.KindVM || was == nil {
			continue
		}
		if is := VMIn(plan.After, was); is != nil && !yield(was, is) {
			return
		}
	}
}
