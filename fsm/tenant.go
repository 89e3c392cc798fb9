package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

func checkTenant(tx *Tx, before, after *api.Tenant) *api.Error {
	if before == nil && first(Backups.Prefix(tx, after.Name+"/")) != nil && tx.ClusterVersion() >= Version7 {
		return api.Errorf(api.CodeConflict, "the backups of a deleted tenant with this name are still being removed from their store").
			Do("wait until they are gone, or choose another name")
	}
	if after != nil {
		after.Suspension = cmp.Or(before, &api.Tenant{}).Suspension
		return checkParent(tx, after)
	}
	if before.Name == api.DefaultTenant {
		return api.Errorf(api.CodeForbidden, "the default tenant cannot be deleted")
	}
	if err := checkNoRegionReaches(tx, before.Name); err != nil {
		return err
	}
	JobUsages.delete(tx, before.Name)
	rememberTenant(tx, before.Name)
	purge(tx, slices.Collect(Trash.Prefix(tx, before.Name+"/"))...)
	for _, former := range formerValuesOf(tx, before.Name) {
		SealedSecrets.delete(tx, former.Name)
	}
	for _, app := range slices.Collect(Apps.Prefix(tx, before.Name+"/")) { // their objects still keep the tenant
		Apps.delete(tx, keyOf(&app.Meta))
	}
	return nil
}

// FormerTenants has the names of deleted tenants, for secret stores, which know a tenant only by its name.
var FormerTenants = table[mark]("former_tenant", since[mark](Version7),
	indexed("deleted", func(t *mark) []string { return moment(t.ModifiedAt) }))

// formerTenantsMax bounds FormerTenants. The name that was deleted first is forgotten first.
const formerTenantsMax = 50_000

func rememberTenant(tx *Tx, name string) {
	if tx.ClusterVersion() < Version7 {
		return
	}
	FormerTenants.delete(tx, name)
	if FormerTenants.Len(tx) >= formerTenantsMax {
		FormerTenants.delete(tx, first(FormerTenants.Ordered(tx, "deleted")).Name)
	}
	FormerTenants.put(tx, mark{api.Meta{Name: name}})
}

// NamesakeDeletedAt is when the last tenant with this name was deleted; zero: never. What a secret store had by then was that tenant's.
func NamesakeDeletedAt(r Reader, tenant string) time.Time {
	if former := FormerTenants.Get(r, tenant); former != nil {
		return former.ModifiedAt
	}
	return time.Time{}
}

// onlyDeletedBackups reports whether all backups of a tenant are marked for deletion. Their stores remove them without the tenant.
func onlyDeletedBackups(r Reader, tenant string) bool {
	for b := range Backups.Prefix(r, tenant+"/") {
		if b.State != api.BackupDeleting {
			return false
		}
	}
	return r.ClusterVersion() >= Version7
}

// checkNoRegionReaches keeps another region from reaching the next tenant with the name of a deleted one.
func checkNoRegionReaches(tx *Tx, tenant string) *api.Error {
	if tx.ClusterVersion() < Version7 {
		return nil
	}
	for region := range Regions.All(tx) {
		if slices.Contains(region.Tenants, tenant) {
			return api.Errorf(api.CodeConflict, "is among the tenants that region %s may reach", region.Name).
				Naming(api.KindRegion, region.Name).
				Do("list the other tenants with %s, or remove the region", cmdline.New("region update %s --tenants TENANTS", region.Name))
		}
	}
	return nil
}

// checkParent refuses a parent that does not exist, that lies below the tenant
// itself, or under which tenants would lie too deep.
func checkParent(tx *Tx, t *api.Tenant) *api.Error {
	depth := heightOf(tx, t.Name)
	for name := t.Parent; name != ""; depth++ {
		parent := Tenants.Get(tx, name)
		switch {
		case parent == nil:
			return missing("parent", api.KindTenant, name)
		case name == t.Name:
			return api.Invalid("parent", "%q lies below this tenant", t.Parent).Do("choose a parent elsewhere")
		case depth >= api.TenantDepthMax:
			return api.Errorf(api.CodeLimit, "tenants would lie more than %d deep", api.TenantDepthMax).Allow("at most %d", api.TenantDepthMax).At("parent")
		}
		name = parent.Parent
	}
	return nil
}

// heightOf is how many tenants lie below one another from this one down.
func heightOf(tx *Tx, name string) int {
	height := 1
	for child := range Tenants.By(tx, "parent", name) {
		height = max(height, 1+heightOf(tx, child.Name))
	}
	return height
}

// wantTenant refuses an object of a tenant that does not exist.
func wantTenant(tx *Tx, name string) *api.Error {
	if Tenants.Get(tx, name) == nil {
		return missing("tenant", api.KindTenant, name)
	}
	return nil
}

// missing is the refusal of a reference to an object that does not exist.
func missing(field, kind, name string) *api.Error {
	return api.Invalid(field, "there is no %s %q", kind, name).Do("create it first, or name one that exists")
}
