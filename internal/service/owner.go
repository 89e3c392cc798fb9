package service

import (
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
	owner.Problem = problemOf(view, row, owner.Caller, o)
	if owner.Problem != nil {
		owner.Caller = authority.RecordedOwner(view, row)
	}
	return owner
}

func problemOf(view *fsm.View, row *api.Owner, current Caller, o api.Object) error {
	if fsm.PrincipalID(view, row.Principal) != row.PrincipalID {
		return api.Errorf(api.CodeForbidden, "its owner %s was deleted", row.Principal)
	}
	if current == nil {
		if key := fsm.APIKeys.Get(view, strings.TrimPrefix(row.Principal, fsm.KeyPrincipal(""))); key != nil {
			if user := fsm.Users.Get(view, key.Owner); fsm.SignInOverdue(view, user, view.Time()) {
				return api.Errorf(api.CodeForbidden, "its owner %s is suspended until user %s signs in again", row.Principal, user.Name)
			}
		}
		return api.Errorf(api.CodeForbidden, "its owner %s is disabled or has expired", row.Principal)
	}
	actor, ok := o.(api.Actor)
	if !ok {
		return nil
	}
	for _, need := range actor.RequiredPermissions() {
		if current.Require(need) != nil {
			return api.Errorf(api.CodeForbidden, "its owner %s lacks the permission %q on %s", row.Principal, need.Verb,
				strings.TrimSpace(need.Kind+" "+need.Name))
		}
	}
	return nil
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
