package fsm

import (
	"iter"
	"sync"

	"github.com/debvisor/debvisor/api"
)

// protectingField is a reference to secrets in a kind that is no workload.
type protectingField struct {
	table *untypedTable
	index string
}

var protectingFields = sync.OnceValue(func() (fields []protectingField) {
	for _, table := range everything().tables {
		t := table.untyped()
		kind, _ := api.LookupKind(t.kind)
		for _, ref := range t.references {
			if ref.kind == api.KindSecret && (!kind.TenantScope || kind.Access&api.DevelopersWrite == 0) {
				fields = append(fields, protectingField{t, ref.field})
			}
		}
	}
	return fields
})

// SecretProtectors yields, with their kinds, the objects whose permissions also apply to a secret: the API key that is stored in it,
// and each object that uses it and is no workload of a tenant. In a secret store, they protect all fields of their path.
func SecretProtectors(view *View, key string) iter.Seq2[string, api.Object] {
	return func(yield func(string, api.Object) bool) {
		suffix, values := "", []string{key}
		if api.IsExternalSecret(key) {
			suffix, values = "_prefix", externalPaths(view, key)
		}
		for _, f := range protectingFields() {
			for _, value := range values {
				rows := f.table.search(view, f.index+suffix, value)
				for raw := rows.Next(); raw != nil; raw = rows.Next() {
					if !yield(f.table.kind, raw.(anyRow).object()) {
						return
					}
				}
			}
		}
	}
}

// externalPaths lists the beginnings of all keys that lead to the path of a key. Several stores can describe the same engine.
func externalPaths(view *View, key string) (prefixes []string) {
	tenant, at, _ := api.SplitExternalSecret(key)
	named := SecretStores.Get(view, at.Store)
	for s := range SecretStores.All(view) {
		sameEngine := named != nil && s.Address == named.Address && s.Namespace == named.Namespace && s.MountPath() == named.MountPath()
		if sameEngine && s.PathOf(tenant, at.Path) == named.PathOf(tenant, at.Path) {
			prefixes = append(prefixes, api.Key(tenant, s.Name+"/"+at.Path+"#"))
		}
	}
	return prefixes
}

// VMsWithSecret lists the VMs that refer to a secret of the cluster or of a store.
func VMsWithSecret(r Reader, key string) []*api.VM {
	tenant, name := api.SplitKey(key)
	return referrers(r, tenant, name)
}
