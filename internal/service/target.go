package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Actor describes a kind whose objects act on other objects.
type Actor struct {
	// Targets lists what an object would do now, and to what.
	Targets func(view *fsm.View, o api.Object) []Target

	// The other fields only word the warnings of an object, and may be zero.

	// AllOrNothing reports whether a denied target fails a whole run, instead of being skipped.
	AllOrNothing func(o api.Object) bool
	// EmptySelector says what becomes of a stored object with an empty selector value, if it does not keep running.
	EmptySelector string
	// Unattended says what becomes of an object's work while its owner is gone or demoted. nil or empty: it needs no warning.
	Unattended func(o api.Object) string
}

// Target is one action on one object.
type Target struct {
	Verb   authz.Verb
	Kind   string
	Object *api.Meta
	Mode   Mode
}

// Mode says how a Target depends on the owner. In every mode, a deny rule for the target keeps a user from saving the actor.
type Mode int

const (
	// Attended work, such as a deletion, needs an owner who has all the permissions now.
	Attended Mode = iota
	// Unattended work, such as a first backup, outlives its owner. Only a deny rule for the target's name or labels prevents it.
	Unattended
	// Established is protection that the target already has. Nothing stops it.
	Established
)

// Protection is the mode of protective work.
func Protection(established bool) Mode {
	if established {
		return Established
	}
	return Unattended
}

// HostTargets are the actions of something that works as root on a node. verb is what that does to the node.
func HostTargets(verb authz.Verb, node *api.Node, mode Mode) []Target {
	return []Target{{verb, api.KindNode, &node.Meta, mode}, {authz.Execute, api.KindHostCommand, &node.Meta, mode}}
}

// CheckTargets refuses a caller who may not do one of these actions.
func CheckTargets(c Caller, targets ...Target) error {
	for _, t := range targets {
		decision := c.Decide(t.Verb, t.Kind, t.Object)
		if !decision.Allowed && (t.Mode == Attended || decision.Rule != "") {
			return t.refusal(c, decision)
		}
	}
	return nil
}

// denial is the refusal of a deny rule for the target's name or labels; nil if there is none. A rule that denies the whole kind
// is a demotion, and may only depend on the time of day.
func (t Target) denial(c Caller) error {
	decision := c.Decide(t.Verb, t.Kind, t.Object)
	if decision.Allowed || decision.Rule == "" || decision.Rule == c.Decide(t.Verb, t.Kind, &api.Meta{Tenant: t.Object.Tenant}).Rule {
		return nil
	}
	return t.refusal(c, decision)
}

func (t Target) refusal(c Caller, decision authz.Decision) error {
	return api.Errorf(api.CodeForbidden, "needs the permission %q on %s: %s", t.Verb, t.text(c), decision.Reason).
		Do("select other objects, or ask an administrator for a role that allows it")
}

// text names the target only to a reader who may see it.
func (t Target) text(reader Caller) string {
	if t.Object.Name == "" {
		return "any matching " + t.Kind
	}
	if !reader.Decide(authz.Read, t.Kind, t.Object).Allowed {
		return "a hidden " + t.Kind
	}
	return t.Kind + " " + t.Object.Name
}

// NodeActor describes a kind that installs something as root on the nodes that it selects.
func NodeActor[T api.Object](selects func(T, *api.Node) bool) Actor {
	return Actor{Targets: func(view *fsm.View, o api.Object) (all []Target) {
		for node := range fsm.Nodes.All(view) {
			if selects(o.(T), node) {
				all = append(all, HostTargets(authz.Update, node, Unattended)...)
			}
		}
		return all
	}}
}
