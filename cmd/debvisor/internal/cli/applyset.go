package cli

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// guessedSet is the name of the set unless the user gives one.
func (f *fileFlags) guessedSet() string { return spec.SetName(f.files[0]) }

// checkSetName refuses a --set that the files override, and --prune by a name that unrelated files may share.
func (f *fileFlags) checkSetName(set *spec.Set) error {
	if f.set != "" && f.set != set.Name {
		return api.Errorf(api.CodeInvalid, "--set is %s, but the files have set = %q", clean(f.set), set.Name).Do("omit --set")
	}
	if f.prune && (set.Name == "" || !set.Named && f.set == "") {
		return api.Errorf(api.CodeInvalid, "--prune needs a named set, because unrelated files can have the same file name").
			Do(`choose a new, unique name, and add set = "NAME" to the files or --set NAME to the command`)
	}
	return nil
}

// checkOwners refuses to change or delete an object of another set. A set that gets a name keeps the objects that its files
// have applied without one.
func (f *fileFlags) checkOwners(set *spec.Set, differences []spec.Difference) error {
	for _, d := range differences {
		if d.Before == nil || spec.IsSingleton(d.Kind) || set.Name == "" && d.After != nil && sameOwner(d.Before, d.After) {
			continue
		}
		owner := d.Before.Head().Labels[api.ManagedLabel]
		if owner == "" || owner == set.Name || owner == f.guessedSet() {
			continue
		}
		return api.Errorf(api.CodeConflict, "belongs to set %s, but these files are set %s", clean(owner), set.Name).On(d.Kind, d.Key).
			Do("give it another name in these files, or hand it over by changing its label to %s=%s", api.ManagedLabel, set.Name)
	}
	return nil
}

// checkTenantLimits refuses the blocks that grant access beyond the tenant of --tenant. They belong to no tenant, so the flag
// cannot place them. Filling in their tenants would make the same file widen the access again when it is applied without the flag.
func checkTenantLimits(objects []spec.Object, tenant string) error {
	if tenant == "" {
		return nil
	}
	for _, o := range objects {
		if slices.ContainsFunc(grantedTenants(o.Value), func(tenants []string) bool { return !slices.Equal(tenants, []string{tenant}) }) {
			return api.Errorf(api.CodeInvalid, "is not limited to --tenant %s at %s", clean(tenant), o.At).On(o.Kind, o.Key).
				Do("write tenants = [%q] there, or apply that block without --tenant", clean(tenant))
		}
	}
	return nil
}

// grantedTenants returns the tenants of each grant in an object. An empty list means all tenants.
func grantedTenants(o api.Object) (grants [][]string) {
	switch o := o.(type) {
	case *api.User:
		grants = append(grants, o.Tenants)
	case *api.Role:
		grants = append(grants, o.Tenants)
	case *api.OIDCProvider:
		for _, g := range o.Grants {
			grants = append(grants, g.Tenants)
		}
	case *api.LDAPProvider:
		for _, g := range o.Grants {
			grants = append(grants, g.Tenants)
		}
	}
	return grants
}

// sameOwner reports whether a file without a set has the label of the set that an object belongs to, as an export does.
func sameOwner(before, after api.Object) bool {
	return before.Head().Labels[api.ManagedLabel] == after.Head().Labels[api.ManagedLabel]
}
