package service

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Owner decides what a stored object may do now. A nil Owner, of an object that was stored without one, permits everything.
type Owner struct {
	Name   string // e.g. user:ada
	Caller Caller // while there is a Problem: with the roles that it had when it saved the object
	// Problem says that the owner is gone, or lacks one of the object's RequiredPermissions.
	Problem error
}

// OwnerOf returns the owner of a stored object, for use by one goroutine.
func OwnerOf(authority Authority, view *fsm.View, kind string, o api.Object) *Owner {
	row := fsm.OwnerOf(view, kind, keyOf(o))
	if row == nil {
		return nil
	}
	owner := &Owner{Name: row.Principal, Caller: authority.CurrentOwner(view, row)}
	if owner.Caller == nil {
		owner.Problem = api.Errorf(api.CodeForbidden, "its owner %s was deleted or disabled, or has expired", owner.Name)
	} else if actor, ok := o.(api.Actor); ok {
		if err := RequireAll(owner.Caller, actor.RequiredPermissions()); err != nil {
			owner.Problem = api.Errorf(api.CodeForbidden, "its owner %s lacks a permission: %s", owner.Name, api.AsError(err).Where())
		}
	}
	if owner.Problem != nil {
		owner.Caller = authority.RecordedOwner(view, row)
	}
	return owner
}

// Restricted reports whether a deny rule could apply to one of the object's targets.
func (o *Owner) Restricted() bool { return o != nil && o.Caller.HasDenyRules() }

// Check returns why the object must not do one of these actions now.
func (o *Owner) Check(targets ...Target) error {
	if o == nil {
		return nil
	}
	for _, t := range targets {
		if t.Mode == Attended && o.Problem != nil {
			return o.Problem
		}
		if t.Mode == Established || !o.Restricted() {
			continue
		}
		if err := t.denial(o.Caller); err != nil {
			return api.Errorf(api.CodeForbidden, "its owner %s %s", o.Name, api.AsError(err).Message)
		}
	}
	return nil
}

// Omitted lists the IDs of the targets that Check refuses, sorted.
func (o *Owner) Omitted(targets []Target) (ids []string) {
	for _, t := range targets {
		if o.Check(t) != nil {
			ids = append(ids, t.Object.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// CheckNode returns why the stored object of a NodeActor must not act on a node. o may be nil.
func CheckNode(authority Authority, view *fsm.View, kind string, o api.Object, node string) error {
	row := fsm.Nodes.Get(view, node)
	if o == nil || row == nil {
		return nil
	}
	return OwnerOf(authority, view, kind, o).Check(HostTargets(authz.Update, row, Unattended)...)
}

// Warnings lists where a stored object does not do what it says. They name only the targets that the reader may see.
func Warnings(reader Caller, view *fsm.View, kind string, o api.Object) (warnings []string) {
	for _, empty := range EmptySelectors(kind, o) {
		warnings = append(warnings, empty.String())
	}
	owner := OwnerOf(reader, view, kind, o)
	if owner == nil {
		return warnings
	}
	var problems []string
	actor := reader.Services().Actor(kind)
	if owner.Problem != nil && actor.Unattended != nil && actor.Unattended(o) != "" {
		problems = append(problems, api.AsError(owner.Problem).Message+"; "+actor.Unattended(o))
	}
	if owner.Restricted() {
		problems = append(problems, owner.denials(reader, actor.Targets(view, o))...)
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

// denials describes the targets that deny rules apply to, by permission.
func (o *Owner) denials(reader Caller, targets []Target) (texts []string) {
	names := map[string][]string{} // by the start of their sentence
	for _, t := range targets {
		if t.denial(o.Caller) == nil {
			continue
		}
		start := fmt.Sprintf("because its owner %s is denied %q, it skips that for ", o.Name, t.Verb)
		if t.Mode == Established {
			start = fmt.Sprintf("although its owner %s is denied %q, it keeps protecting ", o.Name, t.Verb)
		}
		names[start] = append(names[start], t.text(reader))
	}
	for _, start := range slices.Sorted(maps.Keys(names)) {
		slices.Sort(names[start])
		texts = append(texts, start+FirstOf(slices.Compact(names[start])))
	}
	return texts
}

// TakeOverAdvice names the command that gives an object a new owner.
func TakeOverAdvice(kind string, o api.Object) string {
	text := "take it over with: debvisor owner take " + kind + "/" + o.Head().Name
	if tenant := o.Head().Tenant; tenant != "" && tenant != api.DefaultTenant {
		text += " --tenant " + tenant
	}
	return text
}
