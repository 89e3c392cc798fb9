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

var protectingFields = sync.OnceValue(func() []protectingField { return protectingFieldsOf(everything().tables) })

func protectingFieldsOf(tables []anyTable) (fields []protectingField) {
	for _, table := range tables {
		t := table.untyped()
		for _, ref := range t.references {
			if protects(t, ref) {
				fields = append(fields, protectingField{t, ref.field})
			}
		}
	}
	return fields
}

func protects(t *untypedTable, ref reference) bool {
	if ref.kind != api.KindSecret {
		return false
	}
	kind, _ := api.LookupKind(t.kind)
	return !kind.TenantScope || kind.Access&api.DevelopersWrite == 0
}

// SecretProtectors yields, with their kinds, the objects whose permissions also apply to a secret: the API key that is stored in it,
// and each object that uses it and is no workload of a tenant. In a secret store, they protect all fields of their path.
func SecretProtectors(view *View, key string) iter.Seq2[string, api.Object] {
	return protectorsAmong(view, protectingFields(), key)
}

// IsProtectedSecret reports whether SecretProtectors yields anything.
func IsProtectedSecret(view *View, key string) bool { return yieldsAny(SecretProtectors(view, key)) }

// protectedInApply is IsProtectedSecret for commands, on which protectingFields depends.
func protectedInApply(tx *Tx, key string) bool {
	return yieldsAny(protectorsAmong(tx, protectingFieldsOf(tx.b.registry.tables), key))
}

func yieldsAny(protectors iter.Seq2[string, api.Object]) bool {
	for range protectors {
		return true
	}
	return false
}

func protectorsAmong(view Reader, fields []protectingField, key string) iter.Seq2[string, api.Object] {
	return func(yield func(string, api.Object) bool) {
		suffix, values := "", []string{key}
		if api.IsExternalSecret(key) {
			suffix, values = "_prefix", externalPaths(view, key)
		}
		for _, f := range fields {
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
func externalPaths(view Reader, key string) (prefixes []string) {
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
