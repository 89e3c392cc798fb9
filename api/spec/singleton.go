package spec

import (
	"reflect"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// IsSingleton reports whether a kind has one object, which holds settings of the cluster. Its block changes only the settings
// that it names. It belongs to no set, and files never delete it.
func IsSingleton(kind string) bool {
	k, known := api.LookupKind(kind)
	return known && k.Plural == k.Name
}

// KeepOmitted returns a copy of a stored singleton in which the named fields have their declared values. Names are those of JSON.
// A nested block is one setting.
func KeepOmitted(declared, stored api.Object, named []string) api.Object {
	out := copyOf(stored)
	out.Head().Name = declared.Head().Name
	from := reflect.ValueOf(declared).Elem()
	to := reflect.ValueOf(out).Elem()
	for _, f := range reflect.VisibleFields(from.Type()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); slices.Contains(named, name) {
			to.FieldByIndex(f.Index).Set(from.FieldByIndex(f.Index))
		}
	}
	return out
}
