package fsm

import (
	"iter"
	"slices"

	"github.com/debvisor/debvisor/api"
)

func checkRole(tx *Tx, before, after *api.Role) *api.Error {
	if after == nil {
		return dropRole(tx, before, nil)
	}
	if before != nil {
		if len(before.Tenants) == 0 && len(after.Tenants) > 0 {
			return api.Invalid("tenants", "cannot be said of a role that exists everywhere").Do("make another role")
		}
		if !before.ExistsFor(after.Tenants) {
			return api.Invalid("tenants", "can only become fewer").Allow("some of %v", before.Tenants).Do("make another role")
		}
		if err := dropRole(tx, before, after); err != nil {
			return err
		}
	}
	if before == nil {
		if err := roomForRole(tx, after); err != nil {
			return err
		}
	}
	for _, name := range after.Inherits {
		// What a role inherits exists wherever it does, so that nobody makes a role
		// of others grow.
		if err := wantRole(tx, "inherits", name, after.Tenants); err != nil {
			return err
		}
		if path := inheritance(tx, name, after.Name, map[string]bool{}); path != nil {
			return api.Invalid("inherits", "%q inherits this role itself: %v", name, append([]string{after.Name}, path...)).
				Do("take the role out of one of them")
		}
	}
	return nil
}

// roomForRole refuses a role of tenants that do not exist, and one too many. Roles of
// tenants take no room from the others.
func roomForRole(tx *Tx, r *api.Role) *api.Error {
	like := 0
	for have := range Roles.All(tx) {
		if (len(have.Tenants) == 0) == (len(r.Tenants) == 0) {
			like++
		}
	}
	if like >= api.RolesMax {
		return api.Errorf(api.CodeLimit, "%d roles exist", like).Allow("at most %d", api.RolesMax)
	}
	for _, t := range r.Tenants {
		if err := wantTenant(tx, t); err != nil {
			return err.At("tenants")
		}
		if count(Roles.By(tx, "tenant", t)) >= api.TenantRolesMax {
			return api.Errorf(api.CodeLimit, "tenant %s has %d roles of its own", t, api.TenantRolesMax).Allow("at most %d", api.TenantRolesMax)
		}
	}
	return nil
}

func count[T any](rows iter.Seq[T]) int {
	n := 0
	for range rows {
		n++
	}
	return n
}

// Inherits reports whether a role is another one, or inherits it over any number of
// steps.
func Inherits(r Reader, heir, role string) bool {
	return inheritance(r, heir, role, map[string]bool{}) != nil
}

// inheritance is the way from a role to another one over what is inherited;
// nil: there is none. Through a role in seen there is none either.
func inheritance(r Reader, from, to string, seen map[string]bool) []string {
	if from == to {
		return []string{from}
	}
	seen[from] = true
	role := Roles.Get(r, from)
	if role == nil {
		return nil // built in: inherits nothing
	}
	for _, next := range role.Inherits {
		if seen[next] {
			continue
		}
		if path := inheritance(r, next, to, seen); path != nil {
			return append([]string{from}, path...)
		}
	}
	return nil
}

// wantRole refuses a role that is neither built in nor stored, or that does not exist
// in all of those tenants; empty: everywhere. Both are told in the same words, since
// the role may be another tenant's.
func wantRole(tx *Tx, field, name string, tenants []string) *api.Error {
	if slices.Contains(api.BuiltInRoles(), name) {
		return nil
	}
	if role := Roles.Get(tx, name); role != nil && role.ExistsFor(tenants) {
		return nil
	}
	err := missing(field, api.KindRole, name)
	if len(tenants) > 0 {
		return err.Do("create it first, or name one that exists in %v", tenants)
	}
	return err.Do("create it first, or name one that exists; one of some tenants is for those who act in these only")
}

// dropRole refuses to take a role from whoever has it: everywhere, when after is nil, or
// else where it does not exist any more.
func dropRole(tx *Tx, role, after *api.Role) *api.Error {
	loses := func(tenants []string) bool { return after == nil || !after.ExistsFor(tenants) }
	if !loses(role.Tenants) {
		return nil
	}
	for k := range APIKeys.By(tx, "role", role.Name) {
		if loses(k.Tenants) {
			return api.Errorf(api.CodeConflict, "key %s has it", k.Name).Do("revoke the key, or make another one first").
				Naming(api.KindAPIKey, k.Name)
		}
	}
	for u := range Users.By(tx, "role", role.Name) {
		if loses(u.Tenants) {
			return api.Errorf(api.CodeConflict, "user %s has it", u.Name).Do("take it from the user first").Naming(api.KindUser, u.Name)
		}
	}
	for o := range OIDCProviders.By(tx, "role", role.Name) {
		if slices.ContainsFunc(o.Grants, func(g api.OIDCGrant) bool { return slices.Contains(g.Roles, role.Name) && loses(g.Tenants) }) {
			return api.Errorf(api.CodeConflict, "oidc_provider %s grants it", o.Name).Do("take it from the grants first").
				Naming(api.KindOIDC, o.Name)
		}
	}
	for r := range Roles.By(tx, "inherits", role.Name) {
		if loses(r.Tenants) {
			return api.Errorf(api.CodeConflict, "role %s inherits it", r.Name).Do("change that role first").Naming(api.KindRole, r.Name)
		}
	}
	return checkLDAPGrants(tx, role.Name, loses)
}
