package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// reference is a field that names objects of another kind. Three checks follow from it: the
// target must exist, it cannot be deleted while it is named, and the caller must be allowed to use it.
type reference struct {
	field string // in JSON; also the name of its index
	kind  string // of the target
	keys  func(object any) []string
	inUse func(name string) *api.Error // the refusal to delete the target; nil: a standard text
}

// refers declares a reference, and an index of the field's name over the keys of its targets.
func refers[T any](field, kind string, keys func(*T) []string) option[T] {
	return func(d *declaration) {
		indexed(field, keys)(d)
		d.references = append(d.references, reference{field: field, kind: kind, keys: d.indexes[len(d.indexes)-1].values})
	}
}

// inUseText sets the refusal of the preceding reference. %[1]s stands for the name of the referring object.
func inUseText[T any](message string, next func(name string) string) option[T] {
	return func(d *declaration) {
		d.references[len(d.references)-1].inUse = func(name string) *api.Error {
			return api.Errorf(api.CodeConflict, message, name).Do("%s", next(name))
		}
	}
}

func always(text string) func(string) string { return func(string) string { return text } }

// Reference names an object that another one refers to.
type Reference struct {
	Field     string // of the referring object
	Kind, Key string
}

// References lists the declared references of an object of this table. Its own tenant is not among them.
func (t Table[T, P]) References(o api.Object) []Reference {
	return t.base.referencesOf(o)
}

func (t *untypedTable) referencesOf(o api.Object) []Reference {
	var out []Reference
	for _, r := range t.references {
		for _, key := range r.keys(o) {
			if key != "" {
				out = append(out, Reference{r.field, r.kind, key})
			}
		}
	}
	return out
}

// ReferenceFields lists the declared references, without keys.
func (t Table[T, P]) ReferenceFields() []Reference {
	return t.base.referenceFields()
}

func (t *untypedTable) referenceFields() []Reference {
	var out []Reference
	for _, r := range t.references {
		out = append(out, Reference{Field: r.field, Kind: r.kind})
	}
	return out
}

// checkReferences refuses an object whose tenant, or another target, does not exist.
func (t *untypedTable) checkReferences(tx *Tx, o api.Object) *api.Error {
	if tx.ClusterVersion() == VersionMin {
		return nil // each rule of the first version has its own checks, and accepts the same on every release
	}
	if t.tenantScope {
		if err := wantTenant(tx, o.Head().Tenant); err != nil {
			return err
		}
	}
	for _, r := range t.referencesOf(o) {
		if r.Kind == api.KindSecret && api.IsExternalSecret(r.Key) {
			if err := trackExternalSecret(tx, r.Field, r.Key); err != nil {
				return err
			}
		} else if tx.row(r.Kind, r.Key) == nil {
			return missing(r.Field, r.Kind, r.Key)
		}
	}
	return nil
}

// holds is the refusal to delete an object that a row of this table refers to; nil: none does.
func (t *untypedTable) holds(r Reader, kind, key string) *api.Error {
	standard := func(row api.Object) *api.Error {
		name := row.Head().Name
		if kind == api.KindTenant {
			return api.Errorf(api.CodeConflict, "still has %s/%s", t.kind, name).Do("delete what belongs to the tenant first")
		}
		return api.Errorf(api.CodeConflict, "is used by %s %s", t.kind, t.keyOf(row)).Do("change or delete that %s first", t.kind)
	}
	if kind == api.KindTenant && t.kind == api.KindBackup && onlyDeletedBackups(r, key) {
		return nil
	}
	if kind == api.KindTenant && t.tenantScope && t.kind != api.KindSnapshot { // snapshots go with their VM
		if row := t.firstBy(r, indexID+"_prefix", key+"/"); row != nil {
			return standard(row).Naming(t.kind, t.keyOf(row))
		}
	}
	for _, ref := range t.references {
		if ref.kind != kind {
			continue
		}
		if row := t.firstBy(r, ref.field, key); row != nil && ref.inUse != nil {
			return ref.inUse(row.Head().Name).Naming(t.kind, t.keyOf(row))
		} else if row != nil {
			return standard(row).Naming(t.kind, t.keyOf(row))
		}
	}
	return nil
}

// firstBy returns the first object that has the value in the index, or nil.
func (t *untypedTable) firstBy(r Reader, index, value string) api.Object {
	raw := t.search(r, index, value).Next()
	if raw == nil {
		return nil
	}
	return raw.(anyRow).object()
}

// checkUnused refuses to delete an object that another one refers to.
func checkUnused(tx *Tx, kind, key string) *api.Error {
	registry := tx.b.registry
	var tables []anyTable
	for _, name := range namedFirst(kind) {
		tables = append(tables, registry.byKind[name])
	}
	for _, t := range slices.Concat(tables, registry.tables) {
		if err := t.untyped().holds(tx, kind, key); err != nil {
			return err
		}
	}
	return nil
}

// namedFirst is the order in which cluster version 1 names the users of an object. Refusals
// are stored, so it never changes. Later kinds need no entry.
func namedFirst(kind string) []string {
	switch kind {
	case api.KindTenant:
		return []string{api.KindTenant, api.KindAPIKey, api.KindUser, api.KindOIDC, api.KindRole, api.KindVM, api.KindVolume,
			api.KindImage, api.KindFirewall, api.KindSecret, api.KindSecretHook, api.KindNetwork}
	case api.KindSecret:
		return []string{api.KindVM, api.KindSecretStore, api.KindAPIKey, api.KindSecretHook, api.KindOIDC, api.KindBoard}
	}
	return nil
}

// namedKey is the key of an object for Error.Naming, if it belongs to a tenant. Refusals do not name the objects of other tenants.
func namedKey(tenant string, object *api.Meta) string {
	if object.Tenant != tenant {
		return ""
	}
	return keyOf(object)
}
