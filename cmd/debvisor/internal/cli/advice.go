package cli

import "github.com/debvisor/debvisor/api"

// printAdvice prints the manual step of a condition, and then its commands. Those are not wrapped, so that they can be copied.
func (a *app) printAdvice(indent string, c api.Condition) {
	if c.Advice.Manual != "" {
		lead := indent + "fix: "
		a.say(len(lead), lead+c.Advice.Manual)
	}
	if c.Next != "" {
		a.printf("%snext: %s\n", indent, clean(c.Next))
	}
	if c.Advice.Command != "" && c.Advice.Command != c.Next {
		a.printf("%srepair: %s\n", indent, clean(c.Advice.Command))
	}
}
