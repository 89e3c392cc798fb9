package input

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// rule finds conditions that no request can meet. A deny rule with one would look like a protection and be none.
func (f *findings) rule(at string, r *api.RoleRule, c Cluster) {
	effect := "allow"
	if r.Effect == "deny" {
		effect = r.Effect
	}
	f.networks(at+"addresses", effect, r.Addresses)
	for _, name := range r.Names {
		f.add(checkRuleName(at+"names", name, r, c), "name", effect, name)
	}
	if len(r.Names) > 0 && !slices.ContainsFunc(r.Verbs, func(verb string) bool { return verb != "list" }) {
		f.add(api.Invalid(at+"names", "never match the verb list, which does not apply to individual objects").
			Do("use the verb read: lists omit the objects that the caller may not read"), "list", effect, r.Names)
	}
	if !r.NotBefore.IsZero() && !r.NotAfter.IsZero() && r.NotAfter.Before(r.NotBefore) {
		f.add(api.Invalid(at+"not_after", "is earlier than not_before, so the rule never applies"),
			"period", effect, r.NotBefore.UTC().String(), r.NotAfter.UTC().String())
	}
}

func checkRuleName(field, pattern string, r *api.RoleRule, c Cluster) *api.Error {
	stem, isPrefix := strings.CutSuffix(pattern, "*")
	name := stem
	if isPrefix && len(stem) < api.NameLengthMax {
		name += "0" // any name that the pattern matches
	}
	if api.CheckName(field, name) == nil {
		return nil
	}
	secrets := slices.Contains(r.Kinds, api.KindSecret) || slices.Contains(r.Kinds, "*")
	store, _, slashed := strings.Cut(stem, "/")
	never := api.Invalid(field, "%q can never match", pattern)
	switch dotted := strings.ReplaceAll(pattern, "/", "."); {
	case slashed && !secrets:
		return never.Allow("a name without its tenant or kind")
	case slashed && api.CheckName(field, store) == nil && strings.Contains(stem, "#"):
		return nil // a place in an external secret store
	case slashed && isPrefix && api.CheckName(field, store) == nil &&
		(r.Effect != "deny" || c.HasSecretStore(store) || slices.Contains(r.Names, dotted)):
		return nil
	case slashed:
		return api.Invalid(field, "%q matches no secret in the cluster or in an existing external secret store", pattern).
			Do("in rules, write the names of secrets with dots and without the tenant: %s", strings.ToLower(dotted))
	case stem != strings.ToLower(stem):
		return never.Allow("lowercase names").Do("write %s", strings.ToLower(pattern))
	case strings.ContainsAny(stem, "_#") || stem[0] == '-' || stem[0] == '.' || !slices.ContainsFunc(r.Kinds, hasDottedNames):
		return never.Allow("a name of a-z, 0-9 and '-', or a prefix followed by *")
	}
	return nil
}

// hasDottedNames reports whether objects of the kind may have names other than DNS labels.
func hasDottedNames(kind string) bool {
	k, known := api.LookupKind(kind)
	return !known || !k.UserEdits && kind != api.KindNode
}
