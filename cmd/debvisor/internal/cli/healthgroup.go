package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

// Limits of the output of health.
const (
	conditionsPerCodeMax   = 10 // entries with one code and state, without --all
	consequencesPerCodeMax = 3  // below one entry, without --all
	causeChainMax          = 8
)

// outageCodes are the conditions of an object that explain those of others, the most probable cause first.
var outageCodes = []string{api.EventQuorumLost, api.EventFailoverDisabled, api.EventNodeUnmanaged, api.EventNodeDown,
	api.EventWritesFailing, api.EventNodeUnhealthy, api.EventVMDown}

// causes finds the condition behind each caused_by, which names only an object.
type causes struct {
	byObject   map[string][]*api.Condition // that are not ok, worst first
	unreported map[string]*api.Condition   // the first unknown condition that a node causes for itself
	quorumLost *api.Condition
}

func causesOf(conditions []api.Condition) causes {
	known := causes{byObject: map[string][]*api.Condition{}, unreported: map[string]*api.Condition{}}
	for i := range conditions {
		c := &conditions[i]
		if c.State == api.ConditionOK {
			continue
		}
		object := c.Kind + "/" + c.Key()
		known.byObject[object] = append(known.byObject[object], c)
		if c.Kind == api.KindNode && c.CausedBy == object && conditionState(*c) == api.ConditionUnknown && known.unreported[object] == nil {
			known.unreported[object] = c
		}
		if c.Code == api.EventQuorumLost && c.State == api.ConditionFailing && known.quorumLost == nil {
			known.quorumLost = c
		}
	}
	return known
}

// direct returns nil if no listed condition explains c. Without a quorum, the missing nodes and all that is unknown are one problem.
func (k causes) direct(c *api.Condition) *api.Condition {
	if c.State == api.ConditionOK || c == k.quorumLost {
		return nil
	}
	ofCluster := strings.HasPrefix(c.CausedBy, authz.KindCluster+"/")
	if k.quorumLost != nil && !c.NotSetUp && (c.State == api.ConditionUnknown || c.Code == api.EventNodeDown || ofCluster) {
		return k.quorumLost
	}
	kind, name, _ := strings.Cut(c.CausedBy, "/")
	candidates := slices.Concat(k.byObject[c.CausedBy], k.byObject[kind+"/"+c.Tenant+"/"+name])
	candidates = slices.DeleteFunc(candidates, func(cause *api.Condition) bool {
		milder := c.State == api.ConditionFailing && cause.State != api.ConditionFailing
		return cause.CausedBy == c.CausedBy || cause.NotSetUp != c.NotSetUp || milder
	})
	for _, cause := range candidates {
		if device := c.Labels["device"]; device != "" && cause.Code == c.Code && cause.Labels["device"] == device {
			return cause
		}
	}
	for _, code := range outageCodes {
		if at := slices.IndexFunc(candidates, func(cause *api.Condition) bool { return cause.Code == code }); at >= 0 {
			return candidates[at]
		}
	}
	if first := k.unreported[c.CausedBy]; first != nil && first != c && conditionState(*c) == api.ConditionUnknown {
		return first // the node is only slow to report
	}
	if len(candidates) == 0 || kind == api.KindNode { // e.g. the expiring certificate of a node explains nothing
		return nil
	}
	return candidates[0]
}

// root follows the causes of a condition to the first one. In a cycle, each condition stands for itself.
func (k causes) root(c *api.Condition) *api.Condition {
	last := c
	for range causeChainMax {
		cause := k.direct(last)
		if cause == nil {
			return last
		}
		last = cause
	}
	return c
}

// printHealth prints one entry for each cause, with its consequences below it.
func (a *app) printHealth(conditions []api.Condition, all bool) {
	known := causesOf(conditions)
	var entries []*api.Condition
	consequences := map[*api.Condition][]*api.Condition{}
	for i := range conditions {
		c := &conditions[i]
		if root := known.root(c); root == c {
			entries = append(entries, c)
		} else {
			consequences[root] = append(consequences[root], c)
		}
	}
	printed := map[string]int{}
	omitted := 0
	for _, c := range entries {
		printed[c.Code+c.State]++
		if !all && printed[c.Code+c.State] > conditionsPerCodeMax {
			omitted += 1 + len(consequences[c])
			continue
		}
		a.printCondition(*c)
		a.printConsequences(c, consequences[c], all)
		a.printf("\n")
	}
	if omitted > 0 {
		a.say(2, fmt.Sprintf("%d more are similar to these; see: debvisor health --all", omitted))
	}
}

// printConsequences only counts those that are unknown, and long runs of one code.
func (a *app) printConsequences(cause *api.Condition, consequences []*api.Condition, all bool) {
	printed := map[string]int{}
	omitted := map[string]int{}
	advised := map[string]bool{"": true, ownAdvice(cause): true}
	for _, c := range consequences {
		state := conditionState(*c)
		repeats := c.Code == api.EventQuorumLost || printed[c.Code] >= consequencesPerCodeMax
		if !all && (repeats || state == api.ConditionUnknown) {
			omitted[state]++
			continue
		}
		printed[c.Code]++
		a.say(4, "  - "+state+" "+c.Code+": "+c.Reason)
		if advice := ownAdvice(c); !advised[advice] {
			advised[advice] = true
			a.printAdvice("    ", *c)
		}
	}
	var counts []string
	for _, state := range []string{api.ConditionFailing, api.ConditionUnknown, notSetUp} {
		if omitted[state] > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", omitted[state], state))
		}
	}
	if len(counts) > 0 {
		a.say(4, "  - also because of this: "+strings.Join(counts, ", ")+"; see: debvisor health --all")
	}
}

// ownAdvice is empty if the advice only points to the cause.
func ownAdvice(c *api.Condition) string {
	if c.Advice.Command == "" && c.CausedBy != "" && strings.Contains(c.Advice.Manual, c.CausedBy) {
		return ""
	}
	return c.Advice.Manual + c.Advice.Command
}
