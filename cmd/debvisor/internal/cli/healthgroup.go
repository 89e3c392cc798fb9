package cli

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Limits of the output of health.
const (
	conditionsPerCodeMax   = 10 // entries with one code and state, without --all
	consequencesPerCodeMax = 3  // below one entry, without --all
)

// rootOf follows the causes of a condition to the first one.
func rootOf(conditions []api.Condition, c *api.Condition) *api.Condition {
	for c.Cause != nil && *c.Cause >= 0 && *c.Cause < len(conditions) {
		conditions, c = conditions[:*c.Cause], &conditions[*c.Cause] // a cause comes earlier, so this ends
	}
	return c
}

// printHealth prints one entry for each cause, with its consequences below it.
func (a *app) printHealth(conditions []api.Condition, all bool) {
	var entries []*api.Condition
	consequences := map[*api.Condition][]*api.Condition{}
	for i := range conditions {
		c := &conditions[i]
		if root := rootOf(conditions, c); root == c {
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
