package risk

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

type conditionID struct{ kind, object, code, labels string }

func conditionIDOf(c *service.Condition) conditionID {
	return conditionID{c.Kind, cmp.Or(c.Object.ID, c.Key()), c.Code, fmt.Sprint(c.Labels)}
}

// judge uses the same time and the same reports of the nodes for both states, so that only the change can make a difference.
func (c *comparison) judge(e service.Evidence, view *fsm.View, wanted func(kind string) bool) []*service.Condition {
	e.View = view
	e.Try = nil
	e.Fates = nil
	if c.scope.whole {
		e.Fates = func() ([]api.Fate, error) { return c.plan.Fates(view) }
	}
	e.Status.Members = membersIn(view, e.Status.Members)
	return c.scope.conditions(c.reader.Services(), &e, wanted)
}

func (c *comparison) compareConditions() {
	evidence := *c.reader.Evidence(c.reader.Context(), c.plan.Before)
	failing := lastingFailures(c.judge(evidence, c.after, func(string) bool { return true }))
	if len(failing) == 0 {
		return
	}
	fails := func(kind string) bool {
		return slices.ContainsFunc(failing, func(is *service.Condition) bool { return is.Kind == kind })
	}
	known := map[conditionID]*service.Condition{}
	for _, was := range c.judge(evidence, c.plan.Before, fails) {
		if was.State == api.ConditionFailing || was.State == api.ConditionUnknown && was.CausedBy != "" { // e.g. on a lost node
			known[conditionIDOf(was)] = was
		}
	}
	for _, is := range failing {
		id := conditionIDOf(is)
		if !c.newFailure(known[id], is) || !c.visible(is) {
			continue
		}
		known[id] = is
		id.labels = ""
		if at, ok := c.explained[id]; ok {
			c.risks[at].Condition = is.Code
		} else if !is.Superseded {
			c.addFailure(is.ShownTo(c.reader))
		}
	}
}

// newFailure also counts another reason on an edited object, such as the second typo in a row. The reasons of VMs and nodes
// also change with what nodes report, so they do not count. was may be nil.
func (c *comparison) newFailure(was, is *service.Condition) bool {
	if was == nil {
		return true
	}
	_, edited := c.plan.Revisions[is.Kind+"/"+is.Key()]
	return edited && is.Kind != api.KindVM && is.Kind != api.KindNode && was.Key() == is.Key() && was.Reason != is.Reason
}

// addFailure includes a command that repairs the condition, because the reader may want the change anyway.
func (c *comparison) addFailure(is *service.Condition) {
	text := "after this change, " + is.Reason + " (" + is.Code + ")"
	repair := api.Note{Hint: "after this change, " + cmp.Or(is.Hint, is.Reason)}
	if is.Advice.Command != "" && is.Advice.Manual == "" {
		repair.Command = is.Advice.Parts
		text += "; to repair that, run: " + is.Advice.Command
	}
	c.repairs[len(c.risks)] = repair
	c.risks = append(c.risks, api.Risk{Kind: is.Kind, Key: is.Key(), Condition: is.Code, Text: text})
}

// lastingFailures omits those whose cause is only under way, such as the forward of a VM that is starting.
func lastingFailures(all []*service.Condition) []*service.Condition {
	underWay := map[string]bool{}
	for _, c := range all {
		if c.Waiting {
			underWay[c.Kind+"/"+c.Key()] = true
		}
	}
	return slices.DeleteFunc(all, func(c *service.Condition) bool {
		reminder := c.Code == api.EventCopiesHeld
		return c.State != api.ConditionFailing || underWay[c.CausedBy] || reminder
	})
}

// visible also covers an object that the plan creates, whose labels are not stored yet.
func (c *comparison) visible(condition *service.Condition) bool {
	created := c.scope.changed[condition.Kind] && fsm.ObjectOf(c.plan.Before, condition.Kind, condition.Key()) == nil
	hidden := func(named service.Ref) bool { return !c.reader.Sees(named.Kind, named.Key) }
	if created && condition.Reveals == "" && !slices.ContainsFunc(condition.Names, hidden) {
		return c.reader.Decide(authz.Read, condition.Kind, condition.Object).Allowed
	}
	return condition.VisibleTo(c.reader)
}
