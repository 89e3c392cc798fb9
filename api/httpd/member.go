package httpd

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// This file is how those whose roles count in some tenants only administer the
// users, roles, keys, sessions and second factors of these tenants: what acts in their
// tenants and nowhere else. Whatever else there is does not exist for them.

// bounded reports whether the caller's roles count in some tenants only.
func (x *exchange) bounded() bool { return len(x.who.tenants) > 0 }

// covers reports whether somebody whose roles count in those tenants acts
// nowhere but where the caller's roles count.
func (x *exchange) covers(tenants []string) bool {
	return len(tenants) > 0 && !slices.ContainsFunc(tenants, func(t string) bool { return !slices.Contains(x.who.tenants, t) })
}

// tenantAdmin reports whether the caller may do everything in some tenants.
func (x *exchange) tenantAdmin() bool { return x.bounded() && x.who.has(api.RoleAdmin) }

// isMember reports whether objects of a kind act in tenants.
func (s *Server) isMember(kind string) bool {
	res, ok := s.resources[kind]
	return ok && res.acts()
}

// admitMember asks for the right on a kind to an object of the kind member that
// acts in tenants, or to list or make them, for a caller whose roles count in
// some tenants only. One that acts elsewhere is answered as one that there is not. What the object becomes is asked about when it changes: see
// govern.
func (x *exchange) admitMember(verb authz.Verb, kind, member, name string, d *draft) error {
	tenants, absent := x.who.tenants[:1], false
	if name != "" {
		res, view := x.s.resources[member], x.s.cfg.Cluster.State().Read()
		there, makes := res.head(view, name) != nil, d != nil && d.makes
		if reach := res.reach(view, name); there && x.covers(reach) {
			tenants = reach
		} else if absent = there || !makes; absent {
			d = &draft{makes: true} // the rules are not asked about labels that are hidden
		}
	}
	for _, t := range tenants {
		if err := x.allowedIn(verb, kind, t, name, d); err != nil {
			return err
		}
	}
	if !absent {
		return nil
	}
	return &denial{error: api.Errorf(api.CodeNotFound, "does not exist").On(member, name), request: x.question(verb, kind, "", name),
		decision: authz.Decision{Reason: "it does not exist, or is not limited to the caller's tenants"}}
}

// allowedIn asks the rules about what acts in a tenant but belongs to none.
func (x *exchange) allowedIn(verb authz.Verb, kind, tenant, name string, d *draft) error {
	if err := x.onlyAdmins(verb, kind); err != nil {
		return err
	}
	r, err := x.rules()
	if err != nil {
		return err
	}
	q := x.about(verb, kind, tenant, name, d)
	x.decision = x.judge(r, &q)
	if x.decision.Allowed {
		return nil
	}
	return &denial{error: x.decision.Err(&q), decision: x.decision, request: q, gets: d}
}

// seesMember reports whether the caller may read an object that acts in tenants.
func (x *exchange) seesMember(res resourceOf, view *fsm.View, key string) bool {
	tenants := res.reach(view, key)
	return x.covers(tenants) && !slices.ContainsFunc(tenants, func(t string) bool { return x.allowedIn(authz.Read, res.kind().Name, t, key, nil) != nil })
}

// seesChange reports whether the caller may read an object that changed. Where it acted
// elsewhere before, or was another of that name, that is taken out of the change.
func (x *exchange) seesChange(c *api.Change, kind api.Kind, tenant string, index uint64) bool {
	if x.endedOwn(c) {
		return true
	}
	res, name := x.s.resources[kind.Name], nameOfKey(c.Key)
	if res == nil || !x.bounded() || !res.acts() {
		return x.allowed(authz.Read, kind.Name, tenant, name) == nil && !x.namedHiddenVM(kind, c.Before)
	}
	view := x.s.cfg.Cluster.State().Read()
	if len(c.After) == 0 {
		return x.seesRow(view, kind, name, c.Before, index-1)
	}
	if !x.seesRow(view, kind, name, c.After, index) || !x.seesMember(res, view, c.Key) {
		return false
	}
	if len(c.Before) > 0 && !x.seesRow(view, kind, name, c.Before, index-1) {
		c.Before = nil
	}
	return true
}

// seesRow is seesMember for an object as it was at an index: its row tells where it acted.
func (x *exchange) seesRow(view *fsm.View, kind api.Kind, name string, row json.RawMessage, at uint64) bool {
	var was struct {
		Tenants []string `json:"tenants"`
		User    string   `json:"user"`
		Owner   string   `json:"owner"`
	}
	if json.Unmarshal(row, &was) != nil {
		return false
	}
	if len(was.Tenants) == 0 {
		was.Tenants = reachOfUser(view, cmp.Or(was.User, was.Owner))
	}
	return x.covers(was.Tenants) && !slices.ContainsFunc(was.Tenants, func(t string) bool {
		return x.madeAfter(t, at) || x.allowedIn(authz.Read, kind.Name, t, name, nil) != nil
	})
}

// govern refuses a caller whose roles count in some tenants only what would
// reach beyond them: to change who acts elsewhere too, or to give a role, or a
// tenant, that it does not have. What it found is what Apply will find, since the
// entry names the revision.
func (x *exchange) govern(entry *fsm.Entry) error {
	if !x.bounded() {
		return nil
	}
	g := &governor{x: x}
	switch entry.Op {
	case api.KindRole + ".put":
		return governed(g, entry, g.putRole)
	case api.KindRole + ".delete":
		return governed(g, entry, func(in *fsm.Deletion) error { return g.role(in.Name, in.Modified) })
	case api.KindUser + ".put":
		return governed(g, entry, g.putUser)
	case api.KindUser + ".delete":
		return governed(g, entry, func(in *fsm.Deletion) error { return g.user(in.Name, in.Modified) })
	case fsm.SetPassword.Op():
		return governed(g, entry, func(in *fsm.PasswordSet) error {
			if x.own(in.User) {
				return nil
			}
			return g.user(in.User, in.Revision)
		})
	case fsm.EndSessions.Op():
		return governed(g, entry, func(in *fsm.Named) error { return g.user(in.Name, 0) })
	case fsm.ResetFactor.Op():
		return governed(g, entry, func(in *fsm.Named) error { return g.user(in.Name, 0) })
	case fsm.EndSession.Op():
		return governed(g, entry, g.endSession)
	case fsm.RotateKey.Op():
		return governed(g, entry, func(in *fsm.KeyRotate) error { return g.key(in.Name, in.Revision) })
	case fsm.ChangeKey.Op():
		return governed(g, entry, func(in *fsm.KeyChange) error { return g.key(in.Name, in.Revision) })
	case fsm.DeliverKey.Op():
		return governed(g, entry, func(in *fsm.KeyDeliver) error { return g.key(in.Rotate.Name, in.Rotate.Revision) })
	case fsm.RenewKey.Op():
		return governed(g, entry, func(in *fsm.KeyRenew) error { return g.key(in.Name, in.Revision) })
	case fsm.DeleteKey.Op():
		return governed(g, entry, func(in *fsm.KeyDelete) error { return g.key(in.Name, in.Revision) })
	}
	return nil
}

// own reports whether the caller is the user of that name, and not a key.
func (x *exchange) own(user string) bool { return x.who.auth.Key == "" && x.who.name == user }

// governor is what a caller with some tenants may change in a state.
type governor struct {
	x    *exchange
	view *fsm.View // as fresh as the leader's
}

func governed[In any](g *governor, entry *fsm.Entry, check func(*In) error) error {
	var in In
	err := json.Unmarshal(entry.Body, &in)
	if err != nil {
		return err
	}
	if g.view, err = g.x.barrier(ReadOptions{}); err != nil {
		return err
	}
	return check(&in)
}

func (g *governor) putUser(in *api.User) error {
	before := fsm.Users.Get(g.view, in.Name)
	switch {
	case before != nil && in.Modified == 0:
		return api.Errorf(api.CodeConflict, "exists already").On(api.KindUser, in.Name).Do("choose another name, or update the existing user")
	case before != nil:
		if err := g.user(in.Name, in.Modified); err != nil {
			return err
		}
	case in.Provider != "":
		return api.Errorf(api.CodeForbidden, "%s cannot set a user's SSO provider: only a cluster-wide admin can", g.x.who.name).
			On(api.KindUser, in.Name).At("provider").
			Do("omit it, or ask an administrator")
	}
	if !g.x.covers(in.Tenants) {
		return api.Errorf(api.CodeForbidden, "%s cannot grant access outside its own tenants", g.x.who.name).On(api.KindUser, in.Name).
			At("tenants").
			Allow("a subset of %v", g.x.who.tenants)
	}
	return g.x.mayGive("roles", in.Roles)
}

// putRole refuses a role that would exist elsewhere too, or lack what the caller is
// denied. Whoever has it can have no more than the caller, whatever becomes of the
// roles that it inherits: it counts where the caller may do everything else.
func (g *governor) putRole(in *api.Role) error {
	switch before := fsm.Roles.Get(g.view, in.Name); {
	case before != nil && in.Modified == 0:
		return api.Errorf(api.CodeConflict, "exists already").On(api.KindRole, in.Name).Do("choose another name, or update the existing role")
	case before != nil:
		if err := g.role(in.Name, in.Modified); err != nil {
			return err
		}
	}
	if !g.x.covers(in.Tenants) {
		return api.Errorf(api.CodeForbidden, "%s cannot create a role outside its own tenants", g.x.who.name).On(api.KindRole, in.Name).
			At("tenants").
			Allow("a subset of %v", g.x.who.tenants)
	}
	return g.x.keepsDenials("inherits", in.Inherits)
}

// role refuses a change of a role that exists elsewhere too, and of one that the
// caller has: what it denies, and to whom, is for others to say.
func (g *governor) role(name string, revision uint64) error {
	have := fsm.Roles.Get(g.view, name)
	if have == nil || !g.x.covers(have.Tenants) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindRole, name)
	}
	if err := unchanged(api.KindRole, &have.Meta, revision); err != nil {
		return err
	}
	for _, mine := range g.x.mine() {
		if fsm.Inherits(g.view, mine, name) {
			return api.Errorf(api.CodeForbidden, "%s cannot change a role that it holds", g.x.who.name).On(api.KindRole, name).
				Do("ask an administrator who does not hold this role")
		}
	}
	return nil
}

// user refuses a change of somebody who acts elsewhere too, or has a role that
// the caller could not give.
func (g *governor) user(name string, revision uint64) error {
	have := fsm.Users.Get(g.view, name)
	if have == nil || !g.x.covers(have.Tenants) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, name)
	}
	if err := unchanged(api.KindUser, &have.Meta, revision); err != nil {
		return err
	}
	return g.x.mayGive("roles", have.Roles)
}

func (g *governor) endSession(in *fsm.Named) error {
	s := fsm.Sessions.Get(g.view, in.Name)
	if s == nil || g.x.own(s.User) {
		return nil // of what is gone Apply tells
	}
	return g.user(s.User, 0)
}

// key refuses a change of a key that acts elsewhere too, or that may do what the
// caller may not. A key changes itself.
func (g *governor) key(name string, revision uint64) error {
	have := fsm.APIKeys.Get(g.view, name)
	if have == nil || !g.x.covers(reachOfKey(g.view, have)) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, name)
	}
	if err := unchanged(api.KindAPIKey, &have.Meta, revision); err != nil || have.Name == g.x.who.auth.Key {
		return err
	}
	roles := []string{have.Role}
	if owner := fsm.Users.Get(g.view, have.Owner); owner != nil && !g.x.own(owner.Name) && (g.x.who.owner == nil || g.x.who.owner.name != owner.Name) {
		if err := g.x.has(have.Role); err != nil {
			return err
		}
		return g.x.keepsDenials("role", append(roles, owner.Roles...))
	}
	return g.x.has(have.Role)
}

// unchanged refuses an entry for another revision than the one that was looked
// at; 0 is any.
func unchanged(kind string, have *api.Meta, revision uint64) error {
	if revision == 0 || revision == have.Modified {
		return nil
	}
	return api.Errorf(api.CodeConflict, "is at revision %d, but the change is based on revision %d", have.Modified, revision).
		On(kind, have.Name).Do("read it again and retry")
}

// reachOfKey is the tenants in which a key acts; empty: everywhere.
func reachOfKey(view *fsm.View, k *api.APIKey) []string {
	owner := fsm.Users.Get(view, k.Owner)
	if owner == nil {
		return k.Tenants
	}
	if both, ok := fsm.CommonTenants(k.Tenants, owner.Tenants); ok {
		return both
	}
	return k.Tenants
}

// reachOfUser is the tenants in which a user acts; empty: everywhere.
func reachOfUser(view *fsm.View, name string) []string {
	if u := fsm.Users.Get(view, name); u != nil {
		return u.Tenants
	}
	return nil
}

// has refuses a role that the caller could not give, since it may not do itself
// what the role allows. An admin of some tenants may do everything there.
func (x *exchange) has(role string) error {
	if x.who.has(role) || x.who.has(api.RoleAdmin) {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "%s cannot grant a role that it does not hold", x.who.name).At("role").Do("ask an administrator")
}

// mayGive refuses roles with which somebody could do what the caller may not.
func (x *exchange) mayGive(field string, roles []string) error {
	if x.who.admin() {
		return nil
	}
	for _, r := range roles {
		if err := x.has(r); err != nil {
			return api.AsError(err).At(field)
		}
	}
	return x.keepsDenials(field, roles)
}

// mine are the roles that bind the caller, and whom it acts for.
func (x *exchange) mine() []string {
	if x.who.owner == nil {
		return x.who.roles
	}
	return slices.Concat(x.who.roles, x.who.owner.roles)
}

// keepsDenials refuses roles that lack one of the caller's which denies
// something: without it somebody else could do that in the caller's stead.
func (x *exchange) keepsDenials(field string, roles []string) error {
	r, err := x.rules()
	if err != nil {
		return err
	}
	view := x.s.cfg.Cluster.State().Read()
	for _, role := range x.mine() {
		if r.denying[role] && !slices.ContainsFunc(roles, func(given string) bool { return fsm.Inherits(view, given, role) }) {
			return api.Errorf(api.CodeForbidden, "cannot grant access that bypasses the deny rules of role %s, which %s holds", role, x.who.name).
				At(field).
				Do("also grant role %s, or ask an administrator", role)
		}
	}
	return nil
}

// revisionFor is the revision that an entry of a caller with some tenants names,
// so that what was allowed is what is changed; 0: any.
func (x *exchange) revisionFor(kind, name string) uint64 {
	if !x.bounded() {
		return 0
	}
	_, _ = x.barrier(ReadOptions{}) // govern asks once more, and says what is wrong
	if head := x.s.resources[kind].head(x.s.cfg.Cluster.State().Read(), name); head != nil {
		return head.Modified
	}
	return 0
}

// ownsFor refuses a key for somebody whom the caller could not have made.
func (x *exchange) ownsFor(owner string) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	return (&governor{x: x, view: view}).user(owner, 0)
}

// mayChangeMember is admitMember and govern for one change of many.
func (x *exchange) mayChangeMember(verb authz.Verb, entry *fsm.Entry, kind, name string, d *draft) error {
	if err := x.admitMember(verb, kind, kind, name, d); err != nil {
		return err
	}
	return x.govern(entry)
}
