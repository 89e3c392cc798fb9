package httpd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// secretObstacle says why a caller whose roles allow a request about a secret may still not reveal or change it; empty: nothing
// prevents it. A secret is as protected as what it opens; see fsm.SecretProtectors.
func (x *exchange) secretObstacle(r *rules, q *authz.Request) string {
	if q.Name == "" || !slices.Contains([]authz.Verb{authz.Reveal, authz.Create, authz.Update, authz.Delete}, q.Verb) {
		return ""
	}
	view := cmp.Or(x.asOf, x.s.cfg.Cluster.State().Read())
	for kind, o := range fsm.SecretProtectors(view, api.Key(q.Tenant, q.Name)) {
		key, isKey := o.(*api.APIKey)
		if isKey && x.includesKey(view, key) || !isKey && x.maySave(r, kind, o) {
			continue
		}
		object := "an object of kind " + kind
		if x.rulesAllow(r, authz.Read, kind, o.Head()) {
			object = kind + " " + o.Head().Name
		}
		if isKey {
			return "it holds an API key, which requires that key's role in all of its tenants"
		}
		return fmt.Sprintf("%s uses it, which requires the permission to change that object", object)
	}
	return ""
}

func (x *exchange) rulesAllow(r *rules, verb authz.Verb, kind string, object *api.Meta) bool {
	q := x.question(verb, kind, object.Tenant, object.Name)
	q.Labels = object.Labels
	return x.onlyAdmins(verb, kind) == nil && x.judge(r, &q).Allowed
}

// maySave includes the permissions that the object acts with, except those on its secrets.
func (x *exchange) maySave(r *rules, kind string, o api.Object) bool {
	if actor, ok := o.(api.Actor); ok {
		for _, need := range actor.RequiredPermissions() {
			if need.Kind != api.KindSecret && (caller{x}).Require(need) != nil {
				return false
			}
		}
	}
	return x.rulesAllow(r, authz.Update, kind, o.Head())
}

// includesKey reports whether the caller would gain nothing by using an API key.
func (x *exchange) includesKey(view *fsm.View, key *api.APIKey) bool {
	if x.who.admin() || x.who.by == fsm.KeyPrincipal(key.Name) || x.who.by == fsm.UserPrincipal(key.Owner) {
		return true
	}
	include := func(roles []string) bool {
		return slices.ContainsFunc(roles, func(role string) bool { return role == api.RoleAdmin || fsm.Inherits(view, role, key.Role) })
	}
	if x.bounded() && !x.covers(reachOfKey(view, key)) || !include(x.who.roles) || x.who.owner != nil && !include(x.who.owner.roles) {
		return false
	}
	binding := []string{key.Role}
	if owner := fsm.Users.Get(view, key.Owner); owner != nil {
		binding = append(binding, owner.Roles...)
	}
	return x.keepsDenials("role", binding) == nil
}
