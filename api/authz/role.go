package authz

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// AdminsOnly reports whether only an admin of everything may do that, whatever
// the rules say: a role that could change roles would be admin.
func AdminsOnly(verb Verb, kind string) bool {
	if kind == api.KindCertificate {
		return verb == Create // whoever has the certificate of an admin can be that admin
	}
	k, known := api.LookupKind(kind)
	return known && k.Access&api.CustomRolesWrite == 0 && (verb == Create || verb == Update || verb == Delete)
}

// looking are the verbs that change nothing.
func looking() []Verb { return []Verb{Read, List, Watch, Plan, History} }

// BuiltIn returns the rules of the built-in roles.
func BuiltIn() []Rule { return builtIn(api.Kinds()) }

// adminRule is the only rule that allows a kind without an access class through Any.
const adminRule = "admin"

func builtIn(kinds []api.Kind) []Rule {
	kinds = append(requestKinds(), kinds...)
	rule := func(name, role string, verbs []Verb, kinds ...string) Rule {
		return Rule{Name: name, Effect: Allow, Roles: []string{role}, Verbs: verbs, Kinds: kinds, Tenants: []string{Any}}
	}
	with := func(class, without api.AccessClass) (names []string) {
		for _, k := range kinds {
			if k.Access&class != 0 && k.Access&without == 0 {
				names = append(names, k.Name)
			}
		}
		return names
	}
	return []Rule{
		rule(adminRule, api.RoleAdmin, []Verb{Any}, Any),
		rule("operator", api.RoleOperator, []Verb{Any}, with(api.OperatorsWrite, 0)...),
		rule("operator-looks", api.RoleOperator, looking(), with(api.OperatorsRead, api.OperatorsWrite)...),
		rule("developer", api.RoleDeveloper, []Verb{Any}, with(api.DevelopersWrite, 0)...),
		rule("developer-looks", api.RoleDeveloper, append(looking(), Cancel), with(api.DevelopersRead, 0)...),
		rule("viewer", api.RoleViewer, looking(), with(api.ViewersRead, 0)...),
		rule("auditor", api.RoleAuditor, append(looking(), Verify), Any),
	}
}

// requestKinds are the kinds of request that are about no object.
func requestKinds() []api.Kind {
	return []api.Kind{
		{Name: KindCluster, Access: api.AccessInfrastructure},
		{Name: KindEvent, Access: api.AccessInfrastructure},
		{Name: KindJournal, Access: api.AuditorsRead},
		{Name: KindMetrics, Access: api.AccessInfrastructure &^ api.DevelopersRead},
		{Name: KindSchema, Access: api.AccessInfrastructure},
		{Name: KindHealth, Access: api.AccessInfrastructure},
		{Name: api.KindHostCommand, Access: api.CustomRolesWrite},
	}
}

// kindNames is every kind of request.
func kindNames() (names []string) {
	for _, k := range append(requestKinds(), api.Kinds()...) {
		names = append(names, k.Name)
	}
	return names
}

// rulesOf turns roles of one's own into rules. The rules of a role count for
// every role that inherits it as well. A verb that this binary does not know
// matches no request, so it is left out; with it a rule that has no other.
func rulesOf(roles []*api.Role) ([]Rule, error) {
	heirs, named := heirsOf(roles), namesOf(roles)
	var out []Rule
	for _, r := range BuiltIn() {
		if names := heirs[r.Roles[0]]; len(names) > 1 {
			r.Roles = names
		}
		out = append(out, r)
	}
	for n, role := range roles {
		for i := range role.Rules {
			r, err := ruleOf(&role.Rules[i])
			if err != nil {
				return nil, fmt.Errorf("role %s, rule %d: %w", role.Name, i, err)
			}
			if len(r.Verbs) == 0 {
				continue
			}
			r.Name, r.Roles = named.rule(role.Name, n, i), heirs[role.Name]
			out = append(out, r)
		}
	}
	return out, nil
}

// ruleNames are those that rules have: no two share one.
type ruleNames map[string]bool

// namesOf are the names of the rules whose roles leave room for them.
func namesOf(roles []*api.Role) ruleNames {
	named := ruleNames{}
	for _, role := range roles {
		for i := range role.Rules {
			named[nameOfRule(role.Name, i)] = true
		}
	}
	return named
}

func nameOfRule(role string, i int) string { return fmt.Sprintf("%s-%d", role, i) }

// rule names rule i of a role. The name of a role that would be too long with it is
// cut, and told apart by its place n among the roles, or the next that is free.
func (named ruleNames) rule(role string, n, i int) string {
	if name := nameOfRule(role, i); len(name) <= api.NameLengthMax {
		return name
	}
	for ; ; n++ {
		suffix := fmt.Sprintf("-%d-%d", n, i)
		if name := role[:api.NameLengthMax-len(suffix)] + suffix; !named[name] {
			named[name] = true
			return name
		}
	}
}

// Barred is a rule that denies everything to whoever has one of the roles that are left
// out and deny something, themselves or by what they inherit: without them they could do
// more. None has: there is no rule.
func Barred(roles []*api.Role, left func(*api.Role) bool) []Rule {
	out := map[string]bool{}
	for _, r := range roles {
		out[r.Name] = left(r)
	}
	heirs, barred := heirsOf(roles), []string{}
	for _, r := range roles {
		if slices.ContainsFunc(r.Rules, func(rule api.RoleRule) bool { return rule.Effect == string(Deny) }) {
			barred = append(barred, heirs[r.Name]...)
		}
	}
	barred = slices.DeleteFunc(barred, func(name string) bool { return !out[name] })
	if len(barred) == 0 {
		return nil
	}
	slices.Sort(barred)
	return []Rule{{Name: "left-out", Effect: Deny, Roles: slices.Compact(barred), Verbs: []Verb{Any}, Kinds: []string{Any}, Tenants: []string{Any}}}
}

// heirsOf lists, for each role, itself and the roles that inherit it, over any
// number of steps.
func heirsOf(roles []*api.Role) map[string][]string {
	parents := map[string][]string{}
	for _, r := range roles {
		parents[r.Name] = r.Inherits
	}
	heirs := map[string][]string{}
	for _, name := range api.BuiltInRoles() {
		heirs[name] = []string{name}
	}
	for _, r := range roles {
		seen := map[string]bool{}
		var climb func(name string)
		climb = func(name string) {
			if seen[name] {
				return
			}
			seen[name] = true
			heirs[name] = append(heirs[name], r.Name)
			for _, p := range parents[name] {
				climb(p)
			}
		}
		climb(r.Name)
	}
	return heirs
}

func ruleOf(in *api.RoleRule) (Rule, error) {
	r := Rule{Effect: Allow, Kinds: in.Kinds, Tenants: []string{Any}, Names: in.Names, Labels: in.Labels,
		NotBefore: in.NotBefore, NotAfter: in.NotAfter, Factor: SecondFactor(in.SecondFactor)}
	if in.Effect != "" {
		r.Effect = Effect(in.Effect)
	}
	for _, v := range in.Verbs {
		if verb := Verb(v); v == Any || verb.Known() {
			r.Verbs = append(r.Verbs, verb)
		}
	}
	for _, a := range in.Addresses {
		p, err := netip.ParsePrefix(a)
		if err != nil {
			return r, err
		}
		r.Addresses = append(r.Addresses, p)
	}
	for _, text := range in.Windows {
		w, err := api.ParseWindow(text)
		if err != nil {
			return r, err
		}
		r.Windows = append(r.Windows, w)
	}
	return r, nil
}
