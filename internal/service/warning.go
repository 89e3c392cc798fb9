package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Warnings lists where a stored object does not do what it says. They name only the targets that the reader may see.
func Warnings(reader Caller, view *fsm.View, kind string, o api.Object) (warnings []string) {
	actor := reader.Services().Actor(kind)
	for _, empty := range EmptySelectors(kind, o) {
		warnings = append(warnings, empty.String()+"; "+cmp.Or(actor.EmptySelector, "give the label a value"))
	}
	owner := OwnerOf(reader, view, kind, o)
	if owner == nil {
		return warnings
	}
	var problems []string
	if owner.Problem != nil && actor.Unattended != nil && actor.Unattended(o) != "" {
		problems = append(problems, api.AsError(owner.Problem).Message+": "+actor.Unattended(o))
	}
	if owner.Restricted() {
		withheld, established := owner.denied(actor.Targets(view, o))
		result := "which it skips"
		if actor.AllOrNothing != nil && actor.AllOrNothing(o) {
			result = "so its runs fail"
		}
		if len(withheld) > 0 {
			problems = append(problems, owner.deniedText(reader, withheld)+", "+result)
		}
		if len(established) > 0 {
			problems = append(problems, owner.deniedText(reader, established)+", which it keeps protecting")
		}
	}
	if len(problems) > 0 {
		warnings = append(warnings, strings.Join(problems, "; ")+"; "+TakeOverAdvice(kind, o))
	}
	return warnings
}

// WarningText is Warnings as the end of a summary.
func WarningText(reader Caller, view *fsm.View, kind string, o api.Object) (text string) {
	for _, warning := range Warnings(reader, view, kind, o) {
		text += "; warning: " + warning
	}
	return text
}

// denied finds the targets that deny rules apply to.
func (o *Owner) denied(targets []Target) (withheld, established []Target) {
	for _, t := range targets {
		switch {
		case t.denial(o.Caller) == nil:
		case t.Mode == Established:
			established = append(established, t)
		default:
			withheld = append(withheld, t)
		}
	}
	return withheld, established
}

func (o *Owner) deniedText(reader Caller, targets []Target) string {
	var verbs, names []string
	for _, t := range targets {
		verbs = append(verbs, fmt.Sprintf("%q", t.Verb))
		names = append(names, t.text(reader))
	}
	slices.Sort(verbs)
	slices.Sort(names)
	return fmt.Sprintf("its owner %s is denied %s on %s", o.Name, FirstOf(slices.Compact(verbs)), FirstOf(slices.Compact(names)))
}

// TakeOverAdvice names the command that gives an object a new owner.
func TakeOverAdvice(kind string, o api.Object) string {
	return "take it over with: debvisor owner take " + kind + "/" + o.Head().Name + TenantFlag(o.Head().Tenant)
}

// TenantFlag is what a suggested command needs at its end to act in a tenant.
func TenantFlag(tenant string) string {
	if tenant == "" || tenant == api.DefaultTenant {
		return ""
	}
	return " --tenant " + tenant
}
