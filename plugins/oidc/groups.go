package oidc

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// groupsOf returns the user's groups. It fails if the provider withheld them and they decide which grant applies:
// an empty list would select the wrong grant, and replace the user's roles with it.
func groupsOf(p *api.OIDCProvider, claims map[string]any) ([]string, error) {
	name := p.GroupsFrom()
	claim := claims[name]
	groupsMatter := len(p.Grants) > 0 && p.Grants[0].Group != "*"
	if claim == nil && groupsMatter && hasOverage(claims, name) {
		return nil, api.Errorf(api.CodeForbidden, "the provider omitted the claim %q: too many groups (group overage)", name).
			On(api.KindOIDC, p.Name).
			Do(`have the provider send only the groups assigned to the application, or use app roles with groups_claim = "roles"`)
	}
	if list, ok := claim.([]any); ok && len(list) > GroupsMax { // the limit must not cut off a group that has a grant
		claim = slices.DeleteFunc(list, func(group any) bool {
			return !slices.ContainsFunc(p.Grants, func(g api.OIDCGrant) bool { return group == g.Group })
		})
	}
	return groupsIn(claim), nil
}

// hasOverage reports whether the token refers to another source for a claim (OpenID Connect Core 1.0, section 5.6.2), or
// has Entra ID's hasgroups in place of the groups.
func hasOverage(claims map[string]any, name string) bool {
	external, _ := claims["_claim_names"].(map[string]any)
	return external[name] != nil || name == "groups" && claims["hasgroups"] == true
}
